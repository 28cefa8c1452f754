/** Records the data of networks-and-pins.ts. */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type At,
  operator,
  refusal,
  status,
  tokenOf,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { GAP_REASON, type NetworksAndPins, TIED_KEYS, USAGE_LOG } from './networks-and-pins.ts';
import type { Release } from './release.ts';

export async function leaveNetworksAndPins(release: Release, at: At): Promise<NetworksAndPins> {
  return { wrongNetwork: await denyByAddress(at), pinDeclaredAt: await declareOldPin(release, at) };
}

async function denyByAddress(at: At): Promise<string> {
  await using admin = await operator(at);
  await using ledger = await workload(at, 'ledger');
  for (const key of Object.values(TIED_KEYS))
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  await ledger.sign({ key: TIED_KEYS.near, message: 'm' });
  await refusal(ledger.sign({ key: TIED_KEYS.far, message: 'm' }));
  for (;;) {
    const { findings } = await admin.audit('ListFindings', {});
    const finding = findings.find(({ signal }) => signal === 'wrong-network');
    if (finding !== undefined) return finding.id;
    await sleep(100);
  }
}

async function declareOldPin(release: Release, at: At): Promise<string> {
  await using admin = await operator(at);
  await editYaml(at, (yaml) => yaml.set('pin_max_age', '90d'));
  await reload(admin);
  await release.lastmile(at, 'tokens declare-pin-change b --date 100d --reason inherited --as operator');
  return tokenOf(await status(admin), 'b').pinSince;
}

/** Acts as a collector that loses some uses. */
export async function leaveUsageGap(at: At): Promise<void> {
  await using admin = await operator(at);
  await using auditor = await operator(at, 'auditor');
  const { serial } = tokenOf(await status(admin), 'a');
  function note(kind: string, rest: string): void {
    const line = `# ${kind} time=${new Date().toISOString()} token=${serial} ${rest}\n`;
    appendFileSync(join(at.directory, '..', USAGE_LOG), line, { mode: 0o600 });
  }
  const beat = () => note('heartbeat', 'max-silence=60');
  beat();
  using _beating = setInterval(beat, 500);
  await editYaml(at, (yaml) =>
    yaml.set('reconciliation', { tokens: [{ name: 'a', log: `../${USAGE_LOG}` }] }),
  );
  await reload(admin);
  await auditor.audit('Reconcile', {});
  note('gap', `reason=${GAP_REASON}`);
  const { problems } = await auditor.audit('Reconcile', {});
  if (!problems.join().includes(GAP_REASON)) throw new Error(`the broker saw no gap: ${problems}`);
}
