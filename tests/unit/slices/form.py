"""Submits the form of a slice."""


def submit(client, path, action, form=None, **changes):
    form = form or client.get(path).context["form"]
    values = {field.name: field.value() for field in form if field.value() is not None}
    return client.post(path, values | changes | {"action": action})
