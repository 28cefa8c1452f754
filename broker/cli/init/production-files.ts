/** Holds the templates for an initial production lastmile.yaml and policy.yaml, which the user then maintains. */

export interface ProductionTexts {
  /** The SPIFFE ID of the first administrator. */
  readonly administrator: string;
  readonly trustDomain: string;
  readonly brokerId: string;
  readonly certificate: string;
  readonly key: string;
  readonly trustBundle: string;
  /** The Workload API address. If set, the broker does not read `certificate`, `key` or `trustBundle`. */
  readonly workloadApi?: string;
  /** `workloads` and `control` are the listeners' addresses (ip:port) on the host. */
  readonly workloads: string;
  readonly control: string;
  /** The addresses that the broker binds. In a container they differ from the host's. */
  readonly listen: { readonly workloads: string; readonly control: string; readonly metrics?: string };
  /** The parent directory of the state and the audit log. */
  readonly data: string;
  readonly token: {
    readonly module: string;
    readonly profile: string;
    /** Exactly one of the two is set. */
    readonly match: { readonly label?: string; readonly serial?: string };
    readonly pin: { readonly file: string } | { readonly credential: string };
    readonly directory?: string;
    readonly environment: Readonly<Record<string, string>>;
  };
}

/** Quotes any value safely for YAML, which is a superset of JSON. */
const quoted = (value: unknown): string => JSON.stringify(value);

export function productionYaml(texts: ProductionTexts): string {
  const { token, listen } = texts;
  const environment = Object.entries(token.environment);
  return `# Lastmile: configuration. Relative paths begin at this file. Unknown keys are refused.
# Every key is described in deploy/configuration.md; secrets stand in files that are named here, never in here.
version: 1

# production: refuses what was made for development, and whatever others than root could change.
profile: production

# Who can connect: workloads whose X.509-SVID chains to these roots and is of this trust domain.
trust_domain: ${quoted(texts.trustDomain)}
${identityYaml(texts)}

listen:
  workloads: ${quoted(listen.workloads)}
  # Operators, auditors and approvers: on the loopback, or on a network of their own.
  control: ${quoted(listen.control)}
${listen.metrics === undefined ? '' : `  # /metrics, /livez and /readyz, in plain HTTP.\n  metrics: ${quoted(listen.metrics)}\n`}
# May call every method of Admin and Audit, whatever the policy says: the few whom an emergency needs.
administrators:
  - ${quoted(texts.administrator)}

# Read again when it changes and on SIGHUP. A file with a mistake is refused whole, and the old policy stays.
policy: policy.yaml

# Key catalog, freezes, login attempts, counts of encryptions.
state: ${quoted(`${texts.data}/state`)}

# On a disk of its own, local, with a file system that honours fsync.
audit:
  directory: ${quoted(`${texts.data}/audit`)}
  # The first line of every checkpoint. It names this log for good: another broker has another one.
  origin: ${quoted(`${texts.trustDomain}/lastmile/1`)}

tokens:
  - name: a
    module: ${quoted(token.module)}
    profile: ${quoted(token.profile)}
    # By label or serial, never by slot number: slots change their order.
${Object.entries(token.match)
  .map(([by, value]) => `    ${by}: ${quoted(value)}\n`)
  .join(
    '',
  )}${'file' in token.pin ? `    pin: { file: ${quoted(token.pin.file)} }` : `    # LoadCredentialEncrypted= of deploy/systemd/lastmile.service\n    pin: { credential: ${quoted(token.pin.credential)} }`}
${token.directory === undefined ? '' : `    directory: ${quoted(token.directory)}\n`}${environment.length === 0 ? '' : `    environment:\n${environment.map(([name, value]) => `      ${name}: ${quoted(value)}\n`).join('')}`}`;
}

function identityYaml({ workloadApi, brokerId, trustBundle, certificate, key }: ProductionTexts): string {
  if (workloadApi !== undefined)
    return `
# The roots, and the broker's own X.509-SVID, come from the agent, which renews them.
workload_api:
  socket: ${quoted(workloadApi)}
  spiffe_id: ${quoted(brokerId)}`;
  return `trust_bundle: ${quoted(trustBundle)}

# The broker's own X.509-SVID, ${brokerId}. All three files are watched, and taken up when they are renewed.
broker:
  certificate: ${quoted(certificate)}
  key: ${quoted(key)}
  # Where clients without SPIFFE check a name: one that your issuer gives to nobody else.
  # dns_name: lastmile.internal`;
}

export function productionPolicyYaml({ administrator, trustDomain }: ProductionTexts): string {
  return `# Who may do what. Everything that no rule allows is denied; a rule with \`effect: deny\` wins over all others.
# Rules by time, content, rate, approvals: deploy/policy-guide.md.
version: 1

# People who operate and audit. No identity may be in a role and match a rule below.
roles:
  - id: operators
    members: [${quoted(administrator)}]
    allow: { methods: ["Admin.*", "Audit.*"] }

# The first workload: take the \`# \` from these lines, and say which one it is.
# rules:
#   - id: first-workload-signs
#     workloads: ["spiffe://${trustDomain}/ns/default/sa/first"]
#     keys: [first/key]
#     operations: [sign, verify]
`;
}
