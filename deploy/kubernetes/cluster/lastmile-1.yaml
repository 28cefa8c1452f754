# The three lastmile-N.yaml files differ only in audit.origin. See docs/reference/configuration.md for all keys.
version: 1
profile: production
trust_domain: example.org
workload_api:
  socket: unix:///run/spiffe/spire-agent.sock
  spiffe_id: spiffe://example.org/ns/lastmile/sa/lastmile
listen:
  workloads: 0.0.0.0:7443
  control: 127.0.0.1:7444
  metrics: 0.0.0.0:9464
administrators: [spiffe://example.org/human/alice]
policy: policy.yaml
state: /var/lib/lastmile/state
audit:
  directory: /var/lib/lastmile/audit
  origin: example.org/lastmile/1
  compression: zstd
tokens:
  - name: a
    module: /opt/hsm/lib/libpkcs11.so
    label: payments
    pin: { file: /run/pins/token-a }
    directory: /run/hsm/a
    environment:
      HSM_CONF: /run/hsm/a/client.conf
cluster:
  name: production
  key: /run/cluster.key
  # Replace these lines with the output of `lastmile cluster key`.
  members:
    - { origin: "example.org/lastmile/0", public_key: "KEY_0" }
    - { origin: "example.org/lastmile/1", public_key: "KEY_1" }
    - { origin: "example.org/lastmile/2", public_key: "KEY_2" }
  database:
    hosts: [db1.example.org, db2.example.org]
    ca: /run/database/ca.pem
    password: { file: /run/database/password }
