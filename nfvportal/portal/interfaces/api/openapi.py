"""Adds one typed operation per query and action to the OpenAPI document."""

from typing import Any, Final

from nfvportal.plugins import Action, Query
from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import json_schema

QUERY_PATH: Final = "/api/v1/interfaces/queries/{query}/"
ACTION_PATH: Final = "/api/v1/interfaces/actions/{action}/"
Json = dict[str, Any]


def describe_interfaces(result: Json, **_: object) -> Json:
    """A postprocessing hook of drf-spectacular."""
    if ACTION_PATH not in result["paths"]:  # a document of selected routes
        return result
    paths, run = result["paths"], result["components"]["schemas"]["ActionRun"]
    for name, query in registry().queries.items():
        response = json_schema(query.output)
        paths[QUERY_PATH.format(query=name)] = _path_item(paths[QUERY_PATH]["post"], name, query, response)
    for name, action in registry().actions.items():
        response = {**run, "properties": {**run["properties"], "output": json_schema(action.output)}}
        paths[ACTION_PATH.format(action=name)] = _path_item(
            paths[ACTION_PATH]["post"], name, action, response
        )
    return result


def _path_item(generic: Json, name: str, declared: Query | Action, response: Json) -> Json:
    operation = {
        **generic,
        "operationId": f"{type(declared).__name__.lower()}_{name.replace('.', '_')}",
        "summary": declared.title,
        "description": f"{declared.description} Requires the role {declared.minimum.value}.".strip(),
        "parameters": [each for each in generic["parameters"] if each["in"] != "path"],
        "requestBody": _content(json_schema(declared.input, is_input=True)),
        "responses": {"200": {"description": "", **_content(response)}},
    }
    return {"post": operation}


def _content(schema: Json) -> Json:
    return {"content": {"application/json": {"schema": _with_nullable(schema)}}}


def _with_nullable(schema: Json) -> Json:
    """OpenAPI 3.0 has ``nullable`` where JSON Schema lists the type ``null``."""
    converted = {
        key: _with_nullable(value) if isinstance(value, dict) else value for key, value in schema.items()
    }
    if isinstance(schema.get("type"), list):
        converted |= {"type": schema["type"][0], "nullable": True}
    return converted
