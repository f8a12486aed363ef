# One machine with two NICs, and a firewall chain. The chain goes live once the device has connected.
sites:
  - {name: edge, title: Edge data centre}

devices:
  - {name: edge-box, site: edge, kind: server, roles: [chains.classifier, chains.server]}

chains.attachment_points:
  - {device: edge-box, mode: transparent, lan_interface: lan0, wan_interface: wan0}

chains.nf_types:
  # Without an implementation, a type can be planned but not deployed.
  - slug: waf
    title: Web application firewall
    profile: {reads: [ip_src, payload], drops: true, drop_reads: [payload], state: flow}
    service: {mean_us: 40}

chains.chains:
  - name: edge
    attachment: edge-box
    deployed: true
    rate_pps: 2000
    nfs:
      - name: firewall
        type: firewall
        params:
          default: deny
          rules:
            - {action: deny, proto: tcp, dst_port: 23}
            - {action: allow, src: 10.1.0.0/24}
            - {action: allow, services: "udp:67,68", comment: DHCP}
      - {name: monitor, type: monitor}
