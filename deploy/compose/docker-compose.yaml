# One broker, and a Prometheus that scrapes it and evaluates its alert rules. See "Compose" in
# docs/guides/install-container.md.
version: "2.4"

x-confined: &confined
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]
  restart: unless-stopped

services:
  lastmile:
    <<: *confined
    image: "${LASTMILE_IMAGE:?name the image that has the module of your HSM}"
    # After `init --user`, set LASTMILE_USER to UID:GID. Docker gives the capabilities only to root.
    user: "${LASTMILE_USER:-0:0}"
    cap_add: [CHOWN, DAC_OVERRIDE, KILL, SETGID, SETUID]
    tmpfs: [/tmp]
    ulimits: { core: 0 }
    # The broker forces its own exit 30 s after its longest `hang_limit`, which is at most 10 min.
    stop_grace_period: 11m
    volumes:
      - "${LASTMILE_CONFIG:-/etc/lastmile}:/etc/lastmile:ro"
      - "${LASTMILE_DATA:-/var/lib/lastmile}:/var/lib/lastmile"
    # Publish only the workload port. Metrics stay on the Compose network, and operators use `docker-compose exec`.
    ports: ["7443:7443"]

  prometheus:
    <<: *confined
    image: "${PROMETHEUS_IMAGE:-lastmile:prometheus}"
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/rules.yaml:/etc/prometheus/rules.yaml:ro
      - prometheus:/prometheus
    # Loopback only, because Prometheus has no authentication.
    ports: ["127.0.0.1:9090:9090"]

volumes:
  prometheus: {}
