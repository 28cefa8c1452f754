/** Says how to make each failed or unknown posture check pass again. */

import { commandName, lastmile } from '../../../common/command-hint.ts';
import { formatFindingId } from '../../../incident/findings/finding-id.ts';
import type { PostureRow } from './checks.ts';

const MAX_LINES = 10;

type Remedy = string | ((subject: string, isCluster: boolean) => string);

const REMEDIES: Readonly<Record<string, Remedy>> = {
  'policy-drift': `undo the change to the policy: ${commandName('policy history')} lists the earlier ones`,
  'settings-drift': `undo the change to lastmile.yaml or a trust file and run ${lastmile`config reload`}; ${commandName('cluster remove')} removes a member`,
  governance: 'set `governance` in the policy',
  'destruction-approval': 'add a `lifecycle` rule for Admin.DestroyKeyVersion that covers the key',
  'bearer-tokens': 'set `evidence: { bearer: false }` in the rule',
  'rule-limit': 'give the rule `limits` or a `quorum`',
  'dry-run': 'remove `mode: observe` from the rule',
  'rotation-schedule': "set `rotation.every` or `rotation.afterUses` in the policy's `keys`",
  'rotation-overdue': (key) => `run ${lastmile`keys rotate ${key} --reason '…'`}`,
  replicas: `repair the token that ${lastmile`tokens status`} names, or rotate the key onto two tokens`,
  'software-token': 'rotate the key onto hardware tokens',
  'extra-usages': 'rotate the key, and retire its imported version',
  'pin-custody': "seal the token's PIN, as in docs/guides/pin-custody.md",
  'process-isolation':
    'start the broker as root with `isolation.mode: users`; if the platform forbids root, accept this row in a baseline',
  witness: `set \`audit.witnesses\`, or repair the witness that ${lastmile`status`} names`,
  'usage-counts': 'give the token a usage count, as in docs/guides/reconcile.md',
  detection: `set \`anomaly_detection.enabled\`, or repair the stall that ${lastmile`status`} names`,
  'open-finding': closeFinding,
  'accepted-gap':
    'an acceptance is permanent, so check who accepted the gap and why, then write a new baseline',
};

function closeFinding(subject: string, isCluster: boolean): string {
  const [id = '', origin = ''] = subject.split(' at ');
  if (id.startsWith('reconciliation-')) {
    return `investigate with ${lastmile`audit reconcile`}, then close it with ${commandName('audit acknowledge')}`;
  }
  const name = isCluster ? formatFindingId(id, origin) : id;
  return `investigate with ${lastmile`findings show ${name}`}, then run ${lastmile`findings acknowledge ${name} --reason '…'`}`;
}

/** Returns distinct lines. The detail of an unknown row already says what is missing. */
export function remediesFor(
  rows: readonly PostureRow[],
  isCluster: boolean,
  perCheck: number = MAX_LINES,
): string[] {
  const lineOf = ({ check, subject, result, detail }: PostureRow): string => {
    const remedy = result === 'fail' ? (REMEDIES[check] ?? detail) : detail;
    return `${check}: ${typeof remedy === 'string' ? remedy : remedy(subject, isCluster)}`;
  };
  const byCheck = Map.groupBy(rows, ({ check, result }) => `${check} ${result}`);
  return [...byCheck.values()].flatMap((some) => [...new Set(some.map(lineOf))].slice(0, perCheck));
}
