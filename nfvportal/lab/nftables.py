"""nftables of this network namespace, asked within this process: a change takes effect in a millisecond, not in 15."""

import ctypes

_LIBRARY = "libnftables.so.1"
_PROBE = (
    'add table netdev probe; add chain netdev probe c { type filter hook ingress device "lo" priority 0; }; '
    'add rule netdev probe c fwd to "lo"; delete table netdev probe'
)


class Nftables:
    """Runs commands in the language of ``nft``.

    Raises:
        OSError: this machine has no such library.
    """

    def __init__(self) -> None:
        self._library = ctypes.CDLL(_LIBRARY)
        self._library.nft_ctx_new.restype = ctypes.c_void_p
        self._library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        self._context = ctypes.c_void_p(self._library.nft_ctx_new(0))
        self._library.nft_ctx_buffer_error(self._context)

    def run(self, commands: str) -> None:
        """Carry out all commands or none.

        Raises:
            OSError: the kernel or the library refused one; the message says which.
        """
        if self._library.nft_run_cmd_from_buffer(self._context, commands.encode()) != 0:
            words = self._library.nft_ctx_get_error_buffer(self._context).decode(errors="replace")
            raise OSError(f"nftables rejected a rule: {' '.join(words.split())}")


def open_nftables() -> Nftables | None:
    """Return nftables where library and kernel can pass frames from one interface to another, else ``None``."""
    try:
        nftables = Nftables()
        nftables.run(_PROBE)
    except OSError:
        return None
    return nftables
