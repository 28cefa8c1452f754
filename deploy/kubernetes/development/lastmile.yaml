# Configuration for a development cluster where SPIRE uses the trust domain example.org.
# See docs/reference/configuration.md for all keys.
version: 1
# The development profile is not used here, because it listens only on loopback, which other pods cannot reach.
profile: production
trust_domain: example.org
workload_api:
  socket: unix:///run/spiffe/spire-agent.sock
listen:
  workloads: 0.0.0.0:7443
  control: 127.0.0.1:7444
  metrics: 0.0.0.0:9464
administrators: [spiffe://example.org/human/alice]
policy: policy.yaml
state: /var/lib/lastmile/state
audit:
  directory: /var/lib/lastmile/audit
  origin: example.org/lastmile/development
tokens:
  - name: a
    module: /usr/lib/softhsm/libsofthsm2.so
    profile: softhsm2
    label: development
    pin: { file: /run/pins/token-a }
    directory: /run/hsm/a
    environment:
      SOFTHSM2_CONF: /run/hsm/a/softhsm2.conf
