"""Edit the shared block list. This talks to the cluster, so it works while the portal is down."""

import sys
from argparse import ArgumentParser, Namespace
from ipaddress import ip_network

from nfvportal.sdk import Store, StoreError
from nfvportal_block_list.nf import PREFIX


def run(store: Store, options: Namespace) -> None:
    if options.command == "list":
        for key, entry in store.items(options.prefix).items():
            print(key.removeprefix(options.prefix), entry.value)
        return
    key = f"{options.prefix}{ip_network(options.network)}"
    if options.command == "add":
        store.put(key, options.reason, ttl_s=options.ttl)
    elif listed := [one for one in {key, options.prefix + options.network} if store.get(one)]:
        for one in listed:
            store.delete(one)
    else:
        sys.exit(f"{options.network} is not on the list")


def main() -> None:
    parser = ArgumentParser(prog="python -m nfvportal_block_list", description=__doc__)
    parser.add_argument("connection", help="a client's connection file")
    parser.add_argument("--prefix", default=PREFIX)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list")
    commands.add_parser("remove").add_argument("network")
    add = commands.add_parser("add")
    add.add_argument("network", help="an address, or a network such as 203.0.113.0/24")
    add.add_argument("--reason", default="")
    add.add_argument("--ttl", type=float, help="seconds until the entry expires")
    options = parser.parse_args()
    try:
        with Store(options.connection) as store:
            run(store, options)
    except (StoreError, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
