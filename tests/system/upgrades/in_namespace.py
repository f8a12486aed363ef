"""Run a command as a gateway, in a new network namespace: ``in_namespace.py SOCKET COMMAND...``.

The namespace has the WAN interfaces of the recorded ``gw-a``. Its port 8000 leads to the portal's Unix socket.
"""

import asyncio
import contextlib
import subprocess
import sys

PORT = 8000
INTERFACES = {
    "lan0": "10.1.1.1/24",
    "wan-fiber": "192.0.2.1/30",
    "wan-dsl": "192.0.2.5/30",
    "wan-lte": "192.0.2.9/30",
}


async def copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


def interfaces_make():
    lines = ["link set lo up"]
    for number, (name, address) in enumerate(INTERFACES.items()):
        lines += [f"link add {name} up type veth peer name far{number}", f"link set far{number} up"]
        lines += [f"address add {address} dev {name}"]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


async def main(socket_path, *command):
    async def relay(reader, writer):
        far_reader, far_writer = await asyncio.open_unix_connection(socket_path)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    await asyncio.start_server(relay, "127.0.0.1", PORT)
    return await (await asyncio.create_subprocess_exec(*command)).wait()


if __name__ == "__main__":
    interfaces_make()
    sys.exit(asyncio.run(main(*sys.argv[1:])))
