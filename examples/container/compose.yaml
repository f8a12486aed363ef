# See docs/container.md.
services:
  portal:
    image: localhost/nfvportal
    container_name: nfvportal
    # The portal knows its server, and that server's backups, by the host name.
    hostname: portal
    command: [nfvportal, serve, "${PORTAL_NAME:?is missing from the file .env}"]
    ports: ["443:8443", "80:8080"]
    volumes:
      - data:/var/lib/nfvportal
      - backups:/var/backups/nfvportal
    healthcheck:
      # The certificate is for the public name.
      test: [CMD, curl, --fail, --silent, --insecure, "https://127.0.0.1:8443/readyz"]
      interval: 30s
      timeout: 10s
      start_period: 10m
    restart: always
    stop_grace_period: 60s
    shm_size: 256m
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]

volumes:
  data: {name: nfvportal-data}
  backups: {name: nfvportal-backups}
