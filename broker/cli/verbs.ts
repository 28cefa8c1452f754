/**
 * Lists the top-level commands and the module that defines each. A run loads only its own command's module, and
 * `lastmile --help` loads none, because together they import about 900 modules.
 */

import type { Command } from 'commander';
import type { CliContext } from './shared/context.ts';

interface Verbs {
  /** The heading in `lastmile --help`. */
  readonly group: string;
  /** The `lastmile --help` summary of each command that the module adds, by command name. */
  readonly summaries: Readonly<Record<string, string>>;
  readonly load: () => Promise<
    (program: Command, context: CliContext, wholeProgram: () => Promise<Command>) => void
  >;
}

const under =
  (group: string) =>
  (summaries: Verbs['summaries'], load: Verbs['load']): Verbs => ({ group, summaries, load });
const workloads = under('Workloads:');
const operators = under('Operators and auditors:');
const approvers = under('Approvers:');
const broker = under('The broker:');

/** In the order of `lastmile --help`. */
export const VERBS: readonly Verbs[] = [
  workloads({ sign: 'sign a file' }, async () => (await import('./workload/sign.ts')).addSign),
  workloads(
    { 'sign-jwt': 'sign a JWT of claims' },
    async () => (await import('./workload/sign-jwt.ts')).addSignJwt,
  ),
  workloads(
    { 'sign-certificate': 'sign an X.509 certificate' },
    async () => (await import('./workload/sign-certificate.ts')).addSignCertificate,
  ),
  workloads(
    { 'sign-dsse': 'sign a DSSE envelope, such as an in-toto statement' },
    async () => (await import('./workload/sign-dsse.ts')).addSignDsse,
  ),
  workloads({ verify: 'verify a signature' }, async () => (await import('./workload/verify.ts')).addVerify),
  workloads({ encrypt: 'encrypt a file' }, async () => (await import('./workload/encrypt.ts')).addEncrypt),
  workloads({ decrypt: 'decrypt a file' }, async () => (await import('./workload/decrypt.ts')).addDecrypt),
  workloads(
    { 're-encrypt': 'move encrypted files to the active version of their key' },
    async () => (await import('./workload/re-encrypt.ts')).addReEncrypt,
  ),
  workloads({ mac: 'compute or verify an HMAC' }, async () => (await import('./workload/mac.ts')).addMac),
  workloads(
    { random: "random bytes of a token's generator" },
    async () => (await import('./workload/random.ts')).addRandom,
  ),
  workloads(
    { 'public-key': 'the public half of a key' },
    async () => (await import('./workload/public-key.ts')).addPublicKey,
  ),
  workloads(
    { receipt: 'proof that an own use of a key is in the log' },
    async () => (await import('./workload/receipt.ts')).addReceipt,
  ),
  workloads(
    { attest: 'try the evidence of a profile' },
    async () => (await import('./workload/identity.ts')).addAttest,
  ),
  workloads(
    { identity: 'who you are to the broker', whoami: 'show your identity (same as identity show)' },
    async () => (await import('./workload/identity.ts')).addIdentity,
  ),
  operators({ status: 'how the broker is' }, async () => (await import('./operator/status.ts')).addStatus),
  operators(
    { keys: 'list, show, create, import and replace keys, and take tokens that are gone off them' },
    async () => (await import('./keys/keys.ts')).addKeys,
  ),
  operators(
    { rotate: 'rotate all keys that an incident or advisory affects' },
    async () => (await import('./keys/rotate.ts')).addRotate,
  ),
  operators(
    { certificates: 'list and revoke issued certificates' },
    async () => (await import('./keys/certificates.ts')).addCertificates,
  ),
  operators(
    { tokens: 'look at tokens, take them out of service, unblock and readmit them' },
    async () => (await import('./tokens/tokens.ts')).addTokens,
  ),
  operators(
    { freeze: 'the kill switch', unfreeze: 'lift a freeze', freezes: 'what is frozen' },
    async () => (await import('./operator/freeze.ts')).addFreeze,
  ),
  operators(
    { policy: 'check, test, compare, rehearse, activate the policy' },
    async () => (await import('./policy/policy.ts')).addPolicy,
  ),
  operators(
    { tenants: 'teams with keys and rules of their own; orphans' },
    async () => (await import('./operator/tenants.ts')).addTenants,
  ),
  operators(
    { config: 'check, compare and reload lastmile.yaml' },
    async () => (await import('./local/config.ts')).addConfig,
  ),
  operators(
    { clock: 'what time the broker thinks it is' },
    async () => (await import('./operator/clock.ts')).addClock,
  ),
  operators(
    { audit: 'read and verify the log' },
    async () => (await import('./audit/log/audit.ts')).addAudit,
  ),
  approvers(
    { approvals: 'see and approve exactly one act' },
    async () => (await import('./approver/approvals.ts')).addApprovals,
  ),
  broker(
    { init: 'make an instance, or configure a first one' },
    async () => (await import('./local/init.ts')).addInit,
  ),
  broker(
    { client: 'identities of a development instance' },
    async () => (await import('./local/client.ts')).addClientVerbs,
  ),
  broker({ serve: 'run the broker' }, async () => (await import('./local/serve.ts')).addServe),
  broker(
    {
      upgrade: 'replace the running broker, or roll that back',
      drain: 'take the broker out of service, and end it',
    },
    async () => (await import('./local/upgrade.ts')).addUpgrade,
  ),
  broker(
    { backup: 'copy state and log, or verify such a copy' },
    async () => (await import('./backup/backup.ts')).addBackup,
  ),
  broker({ restore: 'go on from a backup' }, async () => (await import('./backup/restore.ts')).addRestore),
  broker(
    { cluster: "make a member's key, repair or leave a cluster" },
    async () => (await import('./operator/cluster.ts')).addCluster,
  ),
  broker({ demo: 'see it work' }, async () => (await import('./local/demo.ts')).addDemo),
  broker(
    { doctor: 'find out what a PKCS#11 module can do' },
    async () => (await import('./local/doctor.ts')).addDoctor,
  ),
  broker(
    { version: 'print the version and the commit' },
    async () => (await import('./local/version.ts')).addVersion,
  ),
  broker(
    { completion: 'print a shell completion script' },
    async () => (await import('./completion.ts')).addCompletion,
  ),
];
