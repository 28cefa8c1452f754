/** Says how to make each failed or unknown posture check pass again. */

import { lastmileLine } from '../../../base/command-hint.ts';
import { type Advice, advice, distinctTexts, mention, suggest, type Text } from '../../../common/advice.ts';
import { formatFindingId } from '../../../incident/findings/finding-id.ts';
import type { PostureRow } from './checks.ts';
import { listedCause } from './unknown-causes.ts';

const MAX_LINES = 10;
const SEE_ROW = 'read the cause in its row of the full report (--details)';

type Remedy = Text | ((subject: string, isCluster: boolean) => Text);

const REMEDIES: Readonly<Record<string, Remedy>> = {
  'policy-drift': advice`undo the change to the policy: ${mention('policy history')} lists the earlier ones`,
  'settings-drift': advice`undo the change to lastmile.yaml or a trust file and run ${suggest(lastmileLine`config reload`)}; ${mention('cluster remove')} removes a member`,
  governance: 'set `governance` in the policy',
  'destruction-approval': 'add a `lifecycle` rule for Admin.DestroyKeyVersion that covers the key',
  'bearer-tokens': 'set `evidence: { bearer: false }` in the rule',
  'rule-limit': 'give the rule `limits` or a `quorum`',
  'dry-run': 'remove `mode: observe` from the rule',
  'rotation-schedule':
    "set `rotation.every` or `rotation.afterUses` in the policy's `keys`, with future dates in any `rotation.windows`",
  'rotation-overdue': (key) => advice`run ${suggest(lastmileLine`keys rotate ${key} --reason '…'`)}`,
  replicas: advice`repair the token that ${suggest(lastmileLine`tokens status`)} names, or rotate the key onto two tokens`,
  'software-token': 'rotate the key onto hardware tokens',
  'extra-usages': 'rotate the key, and retire its imported version',
  'pin-custody': "seal the token's PIN, as in docs/guides/pin-custody.md",
  'pin-age': advice`change the PIN as ${suggest(lastmileLine`status`)} says, or record a change by the vendor's tools with ${mention('tokens declare-pin-change')}`,
  'process-isolation':
    'start the broker as root with `isolation.mode: users`; if the platform forbids root, accept this row in a baseline',
  witness: advice`set \`audit.witnesses\`, or repair the witness that ${suggest(lastmileLine`status`)} names`,
  'usage-counts': 'give the token a usage count, as in docs/guides/reconcile.md',
  detection: advice`set \`anomaly_detection.enabled\`, or repair the stall that ${suggest(lastmileLine`status`)} names`,
  'open-finding': closeFinding,
  'accepted-gap':
    'an acceptance is permanent, so check who accepted the gap and why, then write a new baseline',
};

function closeFinding(subject: string, isCluster: boolean): Text {
  const [id = '', origin = ''] = subject.split(' at ');
  if (id.startsWith('reconciliation-')) {
    return advice`investigate with ${suggest(lastmileLine`audit reconcile`)}, then close it with ${mention('audit acknowledge')}`;
  }
  const name = isCluster ? formatFindingId(id, origin) : id;
  return advice`investigate with ${suggest(lastmileLine`findings show ${name}`)}, then run ${suggest(lastmileLine`findings acknowledge ${name} --reason '…'`)}, and add \`--misuse\` unless the use was legitimate`;
}

/** Returns distinct lines. A row's detail may quote an error, so only a listed cause serves as a remedy. */
export function remediesFor(
  rows: readonly PostureRow[],
  isCluster: boolean,
  perCheck: number = MAX_LINES,
): Advice[] {
  const lineOf = ({ check, subject, result, detail }: PostureRow): Advice => {
    const remedy = (result === 'fail' ? REMEDIES[check] : listedCause(detail)) ?? SEE_ROW;
    return advice`${check}: ${typeof remedy === 'function' ? remedy(subject, isCluster) : remedy}`;
  };
  const byCheck = Map.groupBy(rows, ({ check, result }) => `${check} ${result}`);
  return [...byCheck.values()].flatMap((some) => distinctTexts(some.map(lineOf)).slice(0, perCheck));
}
