/** Words the steps that follow an open finding. */

import { lastmileLine } from '../../../base/command-hint.ts';
import { visibleCommand } from '../../../common/advice.ts';
import { WRONG_NETWORK } from '../../../incident/anomaly/signals.ts';
import type { AnomalyFinding__Output } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';

type Line = ReturnType<typeof lastmileLine>;
/** Commands by the sentence that introduces them. */
type Steps = Readonly<Record<string, readonly Line[]>>;

/** Commands are not wrapped, so that they can be copied. */
export function findingSteps(finding: AnomalyFinding__Output, address?: string): string {
  const first = finding.leaves[0] ?? finding.leafIndex;
  const show = address
    ? lastmileLine`audit show ${first} --control ${address}`
    : lastmileLine`audit show ${first}`;
  const stepsOf = finding.signal === WRONG_NETWORK ? wrongNetworkSteps : misuseSteps;
  return Object.entries(stepsOf(finding, show))
    .map(([title, lines]) => `\n${title}:\n${lines.map((line) => `  ${visibleCommand(line)}\n`).join('')}`)
    .join('');
}

function misuseSteps({ id, workload, frozen }: AnomalyFinding__Output, show: Line): Steps {
  return {
    'Next steps': [show, lastmileLine`audit impact --workload ${workload}`],
    'If this is misuse, freeze the workload and follow the steps of its impact report': [
      ...(frozen ? [] : [lastmileLine`freeze workload ${workload} --reason ${id}`]),
      lastmileLine`findings acknowledge ${id} --misuse --reason '…'`,
    ],
    'Only if the owner confirms the use, have the detector learn it as normal': [
      lastmileLine`findings acknowledge ${id} --reason '…'`,
      ...(frozen ? [lastmileLine`unfreeze workload ${workload} --reason '…'`] : []),
    ],
  };
}

/** The request was denied, so the workload's own uses are no impact, and a freeze of the workload would stop only the original. */
function wrongNetworkSteps({ id, workload }: AnomalyFinding__Output, show: Line): Steps {
  return {
    'Check that the workload has used keys only from its own addresses': [
      show,
      lastmileLine`audit query --workload ${workload} --decision allow --count-by peer`,
    ],
    'If someone has a copy, replace the credential, freeze the old one with the command above, and then': [
      lastmileLine`findings acknowledge ${id} --misuse --reason '…'`,
    ],
    "If the workload has moved, add the network to its rules' `networks`, and then": [
      lastmileLine`findings acknowledge ${id} --reason '…'`,
    ],
  };
}
