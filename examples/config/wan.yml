# An SD-WAN hub with one branch. The branch has a direct fibre link and a WireGuard tunnel over LTE.
# The hub also has an isolated camera, published on its own public address.
sites:
  - {name: hub, title: Headquarters}
  - {name: lyon, title: Lyon branch}

devices:
  - {name: hub-gw, site: hub, kind: gateway, roles: [wan.gateway]}
  - {name: hub-gw2, site: hub, kind: gateway, roles: [wan.gateway]}
  - {name: lyon-gw, site: lyon, kind: gateway, roles: [wan.gateway]}

interfaces:
  - {device: hub-gw, name: lan0, addresses: [10.20.0.1/24]}
  - {device: hub-gw, name: wan0, addresses: [172.31.0.1/16]}
  - {device: hub-gw, name: wan1, addresses: [203.0.113.1/24]}
  - {device: lyon-gw, name: lan0, addresses: [10.101.1.1/24, 10.101.2.1/24]}
  - {device: lyon-gw, name: wan0, addresses: [172.31.1.1/16]}
  - {device: lyon-gw, name: wwan0}

links:
  - {name: lyon-fibre, kind: wan, a: "lyon-gw:wan0", b: "hub-gw:wan0", capacity_bps: 100 Mbit/s}
  - {name: lyon-lte, kind: wan, a: "lyon-gw:wwan0", b: "hub-gw:wan1", capacity_bps: 20 Mbit/s, tunnel_port: auto}

wan.networks:
  - {gateway: hub-gw, name: cameras, interface: lan0, vlan: 30, address: 10.20.30.1/24, zone: isolated}

wan.site_pairs:
  - name: lyon
    gateway_a: lyon-gw
    gateway_b: hub-gw
    links: [lyon-fibre, lyon-lte]
    virtual_subnets: [10.101.1.0/24, 10.101.2.0/24]
    remote_prefixes: [10.20.0.0/24]
    has_disjoint_paths: true
    traffic_classes: [voice, backup]
    class_avoids: [backup=lyon-lte]

wan.standby_gateways:
  - gateway: hub-gw
    device: hub-gw2
    addresses: [lan0=10.20.0.1/24, wan0=172.31.0.1/16, wan1=203.0.113.1/24]

wan.dhcp_reservations:
  - {gateway: hub-gw, mac: "02:00:00:00:30:07", address: 10.20.30.7, name: camera}

wan.port_forwards:
  - {gateway: hub-gw, name: camera, ports: "8443", target: 10.20.30.7, target_port: 443}

wan.zone_policies:
  - name: cameras
    rules: ["allow site:lyon to network:cameras tcp:554"]

wan.lan_settings:
  - {gateway: hub-gw, zone_policy: cameras, forwarded_domains: [corp.example.com=10.20.0.53]}
