/**
 * Which module has which verb. A command loads that of its own verb alone: all of them are 900 modules, which would be half of
 * its time, and would stay in the memory of a broker.
 */

import type { Command } from 'commander';
import type { CliContext } from './shared/context.ts';

interface Verbs {
  /** The heading in `lastmile --help`. */
  readonly group: string;
  /** All that it adds, aliases too; program.test.ts compares. */
  readonly names: readonly string[];
  readonly load: () => Promise<(program: Command, context: CliContext) => void>;
}

const under =
  (group: string) =>
  (names: string, load: Verbs['load']): Verbs => ({ group, names: names.split(' '), load });
const workloads = under('Workloads:');
const operators = under('Operators and auditors:');
const approvers = under('Approvers:');
const broker = under('The broker:');

/** In the order of `lastmile --help`. */
export const VERBS: readonly Verbs[] = [
  workloads('sign', async () => (await import('./workload/sign.ts')).addSign),
  workloads('sign-jwt', async () => (await import('./workload/sign-jwt.ts')).addSignJwt),
  workloads(
    'sign-certificate',
    async () => (await import('./workload/sign-certificate.ts')).addSignCertificate,
  ),
  workloads('sign-dsse', async () => (await import('./workload/sign-dsse.ts')).addSignDsse),
  workloads('verify', async () => (await import('./workload/verify.ts')).addVerify),
  workloads('encrypt', async () => (await import('./workload/encrypt.ts')).addEncrypt),
  workloads('decrypt', async () => (await import('./workload/decrypt.ts')).addDecrypt),
  workloads('re-encrypt', async () => (await import('./workload/re-encrypt.ts')).addReEncrypt),
  workloads('mac', async () => (await import('./workload/mac.ts')).addMac),
  workloads('random', async () => (await import('./workload/random.ts')).addRandom),
  workloads('public-key', async () => (await import('./workload/public-key.ts')).addPublicKey),
  workloads('receipt', async () => (await import('./workload/receipt.ts')).addReceipt),
  workloads('attest', async () => (await import('./workload/identity.ts')).addAttest),
  workloads('identity', async () => (await import('./workload/identity.ts')).addIdentity),
  operators('status', async () => (await import('./operator/status.ts')).addStatus),
  operators('keys', async () => (await import('./keys/keys.ts')).addKeys),
  operators('rotate', async () => (await import('./rotate/rotate.ts')).addRotate),
  operators('certificates', async () => (await import('./keys/certificates.ts')).addCertificates),
  operators('tokens', async () => (await import('./operator/tokens.ts')).addTokens),
  operators('freeze unfreeze freezes', async () => (await import('./operator/freeze.ts')).addFreeze),
  operators('policy', async () => (await import('./operator/policy.ts')).addPolicy),
  operators('tenants', async () => (await import('./tenants/tenants.ts')).addTenants),
  operators('config', async () => (await import('./local/config.ts')).addConfig),
  operators('clock', async () => (await import('./operator/clock.ts')).addClock),
  operators('audit', async () => (await import('./operator/audit.ts')).addAudit),
  approvers('approvals', async () => (await import('./approver/approvals.ts')).addApprovals),
  broker('init', async () => (await import('./local/init.ts')).addInit),
  broker('client', async () => (await import('./local/client.ts')).addClientVerbs),
  broker('serve', async () => (await import('./local/serve.ts')).addServe),
  broker('upgrade drain', async () => (await import('./local/upgrade.ts')).addUpgrade),
  broker('backup', async () => (await import('./backup/backup.ts')).addBackup),
  broker('restore', async () => (await import('./backup/restore.ts')).addRestore),
  broker('cluster', async () => (await import('./cluster/cluster.ts')).addCluster),
  broker('demo', async () => (await import('./local/demo.ts')).addDemo),
  broker('doctor', async () => (await import('./local/doctor.ts')).addDoctor),
];
