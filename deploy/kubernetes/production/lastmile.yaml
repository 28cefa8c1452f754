# Lastmile: configuration. Relative paths begin at this file. Unknown keys are refused.
# Every key is described in deploy/configuration.md; secrets stand in files that are named here, never in here.
version: 1

# production: refuses what was made for development, and whatever others than root could change.
profile: production

# Who can connect: workloads whose X.509-SVID chains to these roots and is of this trust domain.
trust_domain: "example.org"

# The roots, and the broker's own X.509-SVID, come from the agent, which renews them.
workload_api:
  socket: "unix:///run/spiffe/spire-agent.sock"
  spiffe_id: "spiffe://example.org/ns/lastmile/sa/lastmile"

listen:
  workloads: "0.0.0.0:7443"
  # Operators, auditors and approvers: on the loopback, or on a network of their own.
  control: "127.0.0.1:7444"
  # /metrics, /livez and /readyz, in plain HTTP.
  metrics: "0.0.0.0:9464"

# May call every method of Admin and Audit, whatever the policy says: the few whom an emergency needs.
administrators:
  - "spiffe://example.org/human/alice"

# Read again when it changes and on SIGHUP. A file with a mistake is refused whole, and the old policy stays.
policy: policy.yaml

# Key catalog, freezes, login attempts, counts of encryptions.
state: "/var/lib/lastmile/state"

# On a disk of its own, local, with a file system that honours fsync.
audit:
  directory: "/var/lib/lastmile/audit"
  # The first line of every checkpoint. It names this log for good: another broker has another one.
  origin: "example.org/lastmile/1"

tokens:
  - name: a
    module: "/opt/hsm/lib/libpkcs11.so"
    profile: "generic"
    # By label or serial, never by slot number: slots change their order.
    label: "payments"
    pin: { file: "/run/pins/token-a" }
    directory: "/run/hsm/a"
    environment:
      HSM_CONF: "/run/hsm/a/client.conf"
