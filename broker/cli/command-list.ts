/** Lists the top-level commands. Each loads on demand, because together they import about 900 modules. */

import type { Command } from 'commander';
import type { CliContext, Invocation } from './shared/context.ts';

interface TopLevelCommand {
  readonly group: string;
  readonly name: string;
  /** The command's line in `lastmile --help`. */
  readonly summary: string;
  readonly load: () => Promise<
    (program: Command, context: CliContext, invocation: Invocation) => void | Promise<void>
  >;
}

const inGroup =
  (group: string) =>
  (name: string, summary: string, load: TopLevelCommand['load']): TopLevelCommand => ({
    group,
    name,
    summary,
    load,
  });
const workloads = inGroup('Workloads:');
const operators = inGroup('Operators and auditors:');
const approvers = inGroup('Approvers:');
const broker = inGroup('Broker:');

/** In the order of `lastmile --help`. */
export const TOP_LEVEL_COMMANDS: readonly TopLevelCommand[] = [
  workloads('sign', 'sign a file', async () => (await import('./commands/sign.ts')).addSign),
  workloads(
    'sign-files',
    'sign several files with one approval',
    async () => (await import('./commands/sign-files.ts')).addSignFiles,
  ),
  workloads('sign-jwt', 'sign a JWT', async () => (await import('./commands/sign-jwt.ts')).addSignJwt),
  workloads(
    'sign-certificate',
    'issue an X.509 certificate',
    async () => (await import('./commands/sign-certificate.ts')).addSignCertificate,
  ),
  workloads(
    'sign-dsse',
    'sign a DSSE envelope, such as an in-toto statement',
    async () => (await import('./commands/sign-dsse.ts')).addSignDsse,
  ),
  workloads(
    'sign-ssh-certificate',
    'issue an OpenSSH certificate',
    async () => (await import('./commands/sign-ssh-certificate.ts')).addSignSshCertificate,
  ),
  workloads('verify', 'verify a signature', async () => (await import('./commands/verify.ts')).addVerify),
  workloads(
    'encrypt',
    'encrypt a file',
    async () => (await import('./commands/encrypt/encrypt.ts')).addEncrypt,
  ),
  workloads('decrypt', 'decrypt a file', async () => (await import('./commands/decrypt.ts')).addDecrypt),
  workloads(
    're-encrypt',
    're-encrypt files with the active version of their key',
    async () => (await import('./commands/re-encrypt/re-encrypt.ts')).addReEncrypt,
  ),
  workloads('mac', 'compute or verify an HMAC', async () => (await import('./commands/mac.ts')).addMac),
  workloads(
    'random',
    'generate random bytes on a token',
    async () => (await import('./commands/random.ts')).addRandom,
  ),
  workloads(
    'public-key',
    'print a public key',
    async () => (await import('./commands/public-key.ts')).addPublicKey,
  ),
  workloads(
    'receipt',
    'get proof that your key use is in the audit log',
    async () => (await import('./commands/receipt.ts')).addReceipt,
  ),
  workloads(
    'attest',
    "test a client profile's attestation evidence",
    async () => (await import('./commands/attest.ts')).addAttest,
  ),
  workloads(
    'identity',
    'show your identity, or renew your certificate',
    async () => (await import('./commands/identity/identity.ts')).addIdentity,
  ),
  workloads(
    'whoami',
    'show your identity (same as identity show)',
    async () => (await import('./commands/whoami.ts')).addWhoami,
  ),
  operators(
    'login',
    'log in with single sign-on',
    async () => (await import('./commands/login/login.ts')).addLogin,
  ),
  operators(
    'status',
    'show broker health',
    async () => (await import('./commands/status/status.ts')).addStatus,
  ),
  operators(
    'keys',
    'list, create, import, rotate and retire keys',
    async () => (await import('./commands/keys/keys.ts')).addKeys,
  ),
  operators(
    'rotate',
    'rotate all keys that an incident or advisory affects',
    async () => (await import('./commands/rotate/rotate.ts')).addRotate,
  ),
  operators(
    'certificates',
    'list and revoke issued certificates',
    async () => (await import('./commands/certificates.ts')).addCertificates,
  ),
  operators(
    'tokens',
    'list, drain, unblock and readmit tokens',
    async () => (await import('./commands/tokens/tokens.ts')).addTokens,
  ),
  operators(
    'inventory',
    'list everything on the tokens, and adopt existing keys',
    async () => (await import('./commands/inventory/inventory.ts')).addInventory,
  ),
  operators(
    'freeze',
    'block a workload, key or other subject immediately',
    async () => (await import('./commands/freeze/freeze.ts')).addFreeze,
  ),
  operators('unfreeze', 'lift a freeze', async () => (await import('./commands/unfreeze.ts')).addUnfreeze),
  operators('freezes', 'list active freezes', async () => (await import('./commands/freezes.ts')).addFreezes),
  operators(
    'findings',
    'review and acknowledge detected anomalies',
    async () => (await import('./commands/findings/findings.ts')).addFindings,
  ),
  operators(
    'policy',
    'check, test, compare, simulate and activate the policy',
    async () => (await import('./commands/policy/policy.ts')).addPolicy,
  ),
  operators(
    'workload',
    "grant or remove a workload's access to keys",
    async () => (await import('./commands/workload/workload.ts')).addWorkloadCommands,
  ),
  operators(
    'tenants',
    "manage tenants' policies and list key owners",
    async () => (await import('./commands/tenants.ts')).addTenants,
  ),
  operators(
    'config',
    'check, compare and reload lastmile.yaml',
    async () => (await import('./commands/config/config.ts')).addConfig,
  ),
  operators(
    'clock',
    "show or confirm the broker's clock",
    async () => (await import('./commands/clock.ts')).addClock,
  ),
  operators(
    'audit',
    'query and verify the audit log',
    async () => (await import('./commands/audit/audit.ts')).addAudit,
  ),
  operators(
    'console',
    'open a read-only web console',
    async () => (await import('./commands/console.ts')).addConsole,
  ),
  operators(
    'incident',
    'write the report of an incident',
    async () => (await import('./commands/incident.ts')).addIncident,
  ),
  approvers(
    'approvals',
    'review and approve requests',
    async () => (await import('./commands/approvals/approvals.ts')).addApprovals,
  ),
  broker(
    'init',
    'create a development instance or a production configuration',
    async () => (await import('./commands/init/init.ts')).addInit,
  ),
  broker(
    'ca',
    'issue and renew certificates with the bootstrap CA',
    async () => (await import('./commands/ca/ca.ts')).addCa,
  ),
  broker(
    'client',
    'create identities with the development or bootstrap CA',
    async () => (await import('./commands/client/client.ts')).addClientCommands,
  ),
  broker(
    'pin',
    'seal a PIN for several custodians, or unseal it',
    async () => (await import('./commands/pin/pin.ts')).addPin,
  ),
  broker('serve', 'run the broker', async () => (await import('./commands/serve.ts')).addServe),
  broker(
    'upgrade',
    'upgrade or roll back the running broker',
    async () => (await import('./commands/upgrade.ts')).addUpgrade,
  ),
  broker(
    'drain',
    'shut down the broker gracefully',
    async () => (await import('./commands/drain.ts')).addDrain,
  ),
  broker(
    'backup',
    'back up the state and audit log, or verify a backup',
    async () => (await import('./commands/backup.ts')).addBackup,
  ),
  broker(
    'restore',
    'restore a broker from a backup',
    async () => (await import('./commands/restore.ts')).addRestore,
  ),
  broker(
    'cluster',
    'add and remove cluster members, or repair a cluster',
    async () => (await import('./commands/cluster/cluster.ts')).addCluster,
  ),
  broker(
    'demo',
    'run a demonstration on a development instance',
    async () => (await import('./commands/demo/demo.ts')).addDemo,
  ),
  broker(
    'doctor',
    'test a PKCS#11 module and recommend a configuration',
    async () => (await import('./commands/doctor/doctor.ts')).addDoctor,
  ),
  broker(
    'version',
    'print the version and the commit',
    async () => (await import('./commands/version.ts')).addVersion,
  ),
  broker(
    'completion',
    'print a shell completion script',
    async () => (await import('./commands/completion.ts')).addCompletion,
  ),
];
