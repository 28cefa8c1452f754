/** Holds the templates for a development instance's text files, which `lastmile init` writes once. */

import { AUDITOR_METHODS } from '../../../policy/schema/standard-roles.ts';
import { commandName } from '../../base/command-hint.ts';
import { BROKER_DNS_NAME } from '../instance/client-profile.ts';
import { ADMINISTRATOR, AUDITOR, BROKER_ID, CLIENTS, TRUST_DOMAIN } from './demo-identities.ts';

interface InstanceTexts {
  readonly workloadsPort: number;
  readonly controlPort: number;
  readonly pagesPort: number;
  readonly module: string;
  readonly tokens: readonly string[];
  readonly uidBase: number;
}

export function tokenLabel(token: string): string {
  return `lastmile-${token}`;
}

/** Paths are relative, so that the instance can be moved. SoftHSM2 writes objects with mode 0600 as the worker's user. */
export const SOFTHSM2_CONF = `directories.tokendir = objects
objectstore.backend = file
log.level = ERROR
slots.removable = false
slots.mechanisms = ALL
library.reset_on_fork = false
`;

export const DEVELOPMENT_MARKER = `${commandName('init')} created this certificate authority and this instance's PINs for development only.
The CA's private key is an ordinary file. A configuration with \`profile: production\` rejects this CA.
`;

export function lastmileYaml(texts: InstanceTexts): string {
  return `# Lastmile broker configuration. Paths are relative to this file. Unknown keys are errors.
# docs/reference/configuration.md describes every key. Keep secrets in separate files, never in this one.
version: 1

# A development broker listens on loopback only, and marks its output as not for production.
profile: development

# To connect, a client needs an X.509-SVID in this trust domain that chains to a root in this bundle.
trust_domain: ${TRUST_DOMAIN}
trust_bundle: pki/ca.crt

# The broker's own X.509-SVID, ${BROKER_ID}. Clients without SPIFFE support
# verify the DNS name instead, so no other certificate in this trust domain may have that name.
broker:
  certificate: pki/broker.crt
  key: pki/broker.key
  dns_name: ${BROKER_DNS_NAME}

listen:
  workloads: 127.0.0.1:${texts.workloadsPort}
  control: 127.0.0.1:${texts.controlPort}
  # The number of gateway processes that share the port for workloads.
  gateways: 1
  # The approvers' page. Passkeys work only if the browser trusts its certificate: see docs/guides/try-a-passkey.md.
  pages: { address: "127.0.0.1:${texts.pagesPort}", name: localhost, certificate: pki/broker.crt, key: pki/broker.key }

# Administrators can call every Admin and Audit method without a role, so they can repair a broken policy.
# Give other operators and auditors a role in the policy.
administrators:
  - ${ADMINISTRATOR}

# Reloaded when it changes and on SIGHUP. If the new file is invalid, the previous policy stays active.
policy: policy.yaml

# The directory for the key catalog, freezes, login attempts and encryption counters.
state: state

audit:
  directory: audit
  # The audit log's permanent name, which is the first line of every checkpoint.
  origin: ${TRUST_DOMAIN}/lastmile/development

# The PKCS#11 tokens that hold keys. If several hold a key, the broker uses the least busy healthy one.
tokens:
${texts.tokens.map((token) => tokenYaml(token, texts.module)).join('')}
# If the broker starts as root, each child process runs as its own user. Check with ${commandName('status')}.
isolation:
  mode: auto
  uid_base: ${texts.uidBase}
`;
}

function tokenYaml(token: string, module: string): string {
  return `  - name: ${token}
    module: ${JSON.stringify(module)}
    profile: softhsm2
    # Select a token by label or serial number. Slot numbers are not stable.
    label: ${tokenLabel(token)}
    pin: { file: secrets/token-${token}.pin }
    sessions: 4
    directory: tokens/${token}
    environment: { SOFTHSM2_CONF: softhsm2.conf }
`;
}

export const POLICY_YAML = `# Lastmile policy. A request is denied unless a rule allows it. Rules with \`effect: deny\` take precedence.
#
# Patterns: \`*\` matches one path segment, and \`**\` matches any number of segments.
# Operations: sign, verify, encrypt, decrypt, re-encrypt, mac, verify-mac, generate-data-key, random.
# Typed signing operations, in which the broker builds the signed document: sign-jwt, sign-certificate, sign-dsse,
# sign-ssh-certificate.
# A key that any rule names for typed signing, or that has made a typed signature, cannot sign raw bytes.
#
# Validate this file:  lastmile policy check .lastmile/policy.yaml
# Explain a decision:  lastmile policy explain --workload ID --key NAME --operation sign
version: 1

# Roles are for operators and auditors. A role member must not also match a rule that allows key use.
roles:
  - id: auditors
    members: [${AUDITOR}]
    allow:
      methods:
${AUDITOR_METHODS.map((method) => `        - ${method}`).join('\n')}

# Certificate profiles constrain sign-certificate. This one allows a self-signed root CA.
# To issue certificates from that CA, add a profile with the CA's certificate as its issuer, and name it in the rule.
certificateProfiles:
  - id: root
    issuer: self
    subject: { CN: "*" }
    validity: { max: 365d }
    keyUsage: [keyCertSign, cRLSign]
    ca: { pathLength: 0 }

rules:
  - id: payments-mints-jwts
    description: The payments API signs JWTs that are valid for at most one hour.
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/statements]
    operations: [sign-jwt]
    when: 'request.jwt.lifetime <= duration("1h")'

  - id: payments-issues-certificates
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/ca]
    operations: [sign-certificate]
    certificate: { profiles: [root] }

  - id: payments-attests-releases
    description: Statements about what was built, in DSSE envelopes.
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/statements]
    operations: [sign-dsse, verify]

  - id: payments-signs
    description: The payments API signs its tokens, and nobody else does.
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/jwt]
    operations: [sign, verify]
    algorithms: [ES256]

  - id: payments-encrypts
    description: Card data at rest, directly up to 64 KiB and by envelope encryption above.
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/data]
    operations: [encrypt, decrypt, re-encrypt, generate-data-key]

  - id: payments-authenticates-webhooks
    workloads: [${CLIENTS[0].spiffeId}]
    keys: [payments/webhook]
    operations: [mac, verify-mac]

  - id: billing-signs
    description: Every workload of the billing namespace, with every key below billing/.
    workloads: ["spiffe://example.org/ns/billing/sa/*"]
    keys: ["billing/*"]
    operations: [sign, verify]

  - id: services-draw-random-bytes
    workloads: ["spiffe://example.org/ns/*/sa/*"]
    operations: [random]
`;
