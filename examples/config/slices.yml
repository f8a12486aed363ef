# Two slices between a plant and a data centre. They are pending until a site pair connects the sites (see wan.yml).
sites:
  - {name: plant, title: Plant}
  - {name: central, title: Central data centre}

slices.slices:
  - name: robots
    template: low-latency
    source: plant
    destination: central
    matches: [{protocol: udp, destination_prefix: 10.20.0.8/32, destination_ports: 4840}]
    requires_encryption: true
    window: {days: [mon, tue, wed, thu, fri], time_zone: Europe/Paris}

  - name: nightly-backup
    source: plant
    destination: central
    matches: [{protocol: tcp, destination_ports: 873}]
    guaranteed_bps: 40 Mbit/s
    reverse_guaranteed_bps: 2 Mbit/s
    priority: 10
    window: {start_time: "22:00", end_time: "05:00", time_zone: Europe/Paris}
