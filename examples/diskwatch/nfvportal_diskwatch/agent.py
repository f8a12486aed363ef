"""The role ``diskwatch.probe``. It runs on the device, without Django."""

import asyncio
import os
import shutil
from collections.abc import Mapping
from typing import Any

from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError


class Probe:
    """Measures the paths of its spec periodically."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._paths: list[str] = []
        self._task: asyncio.Task[None] | None = None

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Start measuring. An error appears on the device's page, and the agent tries again."""
        await end_task(self._task)
        self._paths = spec["paths"]
        self._task = asyncio.create_task(self._measure(spec["interval_s"]))
        if missing := sorted(set(self._paths) - _used_percent(self._paths).keys()):
            raise InvalidInputError("paths", f"cannot be measured on this device: {', '.join(missing)}")

    def snapshot(self) -> Mapping[str, object]:
        """Return the state that the agent reports when it connects."""
        return {"paths": self._paths}

    async def close(self) -> None:
        """Stop measuring."""
        await end_task(self._task)

    async def _measure(self, interval_s: float) -> None:
        while True:
            if used := _used_percent(self._paths):
                self._context.sample({"path": list(used), "used_percent": list(used.values())})
            await asyncio.sleep(interval_s)


def _used_percent(paths: list[str]) -> dict[str, float]:
    usages = {path: shutil.disk_usage(path) for path in paths if os.access(path, os.F_OK)}
    return {path: round(100 * usage.used / usage.total, 1) for path, usage in usages.items() if usage.total}
