"""The kernel numbers that manifests ask for. The portal and its agents compute the same result."""

from collections.abc import Iterable

from nfvportal.datapath.linux.allocation import Allocation, AllocationError
from nfvportal.datapath.linux.numbers import BUILT_IN
from nfvportal.plugins.discovery import AppError, device_names, manifest_of
from nfvportal.plugins.manifest import AppManifest


def allocate_all(apps: Iterable[AppManifest]) -> dict[str, range]:
    """Return the numbers of each request.

    Raises:
        AppError: a request is invalid, or two collide.
    """
    allocation = Allocation(BUILT_IN.blocks)
    try:
        return {
            name: allocation.allocate(name, request)
            for app in apps
            for name, request in app.kernel_numbers.items()
        }
    except AllocationError as error:
        raise AppError(f"Kernel numbers cannot be allocated: {error}.") from error


def numbers_of(name: str) -> range:
    """Return the numbers that a manifest asks for under this name in ``kernel_numbers``."""
    return allocate_all(map(manifest_of, device_names()))[name]
