/** Records the policies of utf16.ts. */

import { hash } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type At, operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import type { Release } from './release.ts';
import { LEDGER } from './retries.ts';
import { TENANT, TENANT_FILE, TENANT_KEY, TENANT_OWNER, type Utf16Policies, utf16 } from './utf16.ts';

const DECLARATION = `tenants:
  - id: ${TENANT}
    owners: [${TENANT_OWNER}]
    workloads: ["${LEDGER}"]
    limits: { sessions: 1, rate: 100, keys: 5 }
--- # tenant ${TENANT}
`;

/** Replaces the active policy with `platform` and a tenant. */
export async function leaveUtf16Policies(release: Release, at: At, platform: string): Promise<Utf16Policies> {
  await using admin = await operator(at);
  const bigEndian = await activate(release, at, utf16(`${platform}${DECLARATION}version: 1\n`).swap16());

  const file = join(at.directory, `../${TENANT}.yaml`);
  writeFileSync(file, utf16(TENANT_FILE));
  await release.lastmile(at, `tenants apply ${file} --tenant ${TENANT} --reason receipts --as operator`);
  const { policyHash: applied } = await status(admin);

  const littleEndian = await activate(release, at, utf16(platform + DECLARATION + TENANT_FILE));
  await admin.admin('CreateKey', { key: TENANT_KEY, purpose: 'sign', algorithms: ['ES256'] });
  await using ledger = await workload(at, 'ledger');
  await ledger.sign({ key: TENANT_KEY, message: 'receipt' });
  return { bigEndian, applied, littleEndian };
}

/** Returns the policy's hash. */
async function activate(release: Release, at: At, policy: Buffer): Promise<string> {
  const policyHash = `sha256:${hash('sha256', policy)}`;
  writeFileSync(join(at.directory, 'policy.yaml'), policy);
  if (existsSync(join(at.directory, 'secrets/cluster.key'))) {
    await release.lastmile(at, 'policy propose --reason edited --as operator');
    await release.lastmile(
      at,
      `policy activate --hash ${policyHash} --at-once --reason edited --as operator`,
    );
  } else {
    await release.lastmile(at, 'policy reload --as operator');
  }
  await using admin = await operator(at);
  if ((await status(admin)).policyHash !== policyHash) throw new Error('the UTF-16 policy is not active');
  return policyHash;
}
