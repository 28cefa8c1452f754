/** Gives the policy file the verdict of the broker's next start, whether or not the broker runs now. */

import { loadPolicy } from '../../../../policy/load/load.ts';
import { issuesOf } from '../../../../policy/source/finding.ts';
import { MAX_ISSUES } from '../../../../policy/source/report.ts';
import { formatSourceIssue, PolicyError } from '../../../../policy/source/source-issue.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import { statePath } from '../../../common/state-files/names.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { analysePolicy } from '../../../server/policy/analyse-policy.ts';
import { PolicyHistory, readPolicyFile } from '../../../server/policy/history.ts';
import { checkAtStart, fileUnlessHeld } from '../../../server/policy/policy-at-start.ts';
import { RecoveryHold } from '../../../server/policy/recovery-hold.ts';
import { dataIdMismatch, hasState } from '../../../server/recovery/data-id.ts';
import { evidenceSources } from '../../../server/wiring/evidence-sources.ts';
import { type PolicyState, readPolicyState } from './policy-state.ts';

/** Returns warnings, which include the findings that stop no start. @throws PolicyError, StateError */
export async function checkPolicyFile(file: string, config: LastmileConfig): Promise<readonly string[]> {
  const options = { file, ...namesOf(config), now: Date.now(), isInForce: true };
  const { issues, tolerated } = loadPolicy(await readPolicyFile(file), options);
  if (issues.length > 0) throw new PolicyError(issues);
  const findings = issuesOf(tolerated);
  const warnings = findings.slice(0, MAX_ISSUES).map(formatSourceIssue);
  const rest = findings.length - warnings.length;
  if (rest > 0) warnings.push(`and ${rest} more, which ${lastmile`policy check ${file}`} prints`);

  let state: PolicyState | undefined;
  try {
    state = await stateAtStart(config);
  } catch (error) {
    // The check may run as another user than the broker.
    if (findings.length === 0) return [];
    return [`cannot compare it with the active policy: ${messageOf(error)}`, ...warnings];
  }
  if (state !== undefined) await checkAsStart(file, config, state);
  return warnings;
}

/** Returns undefined if the start ignores the file, or if the broker's data is on another machine. */
async function stateAtStart(config: LastmileConfig): Promise<PolicyState | undefined> {
  if (dataIdMismatch(config) !== undefined) return undefined;
  if (!hasState(config.state)) return config.cluster === undefined ? { isClustered: false } : undefined;
  const state = await readPolicyState(config.state);
  return state.isClustered || state.active?.isGoverned ? undefined : state;
}

async function checkAsStart(
  file: string,
  config: LastmileConfig,
  { active, counts, knownKeys }: PolicyState,
): Promise<void> {
  const directory = statePath(config.state, 'policies');
  const names = namesOf(config);
  const context = {
    ...names,
    file,
    history: { read: (hash: string) => PolicyHistory.read(directory, hash) },
    hold: await RecoveryHold.open(directory),
    counts: counts && { history: () => counts },
    evidenceSources: evidenceSources(config),
    names: () => ({ ...names, knownKeys }),
    readPolicy: analysePolicy,
  };
  await checkAtStart(context, await fileUnlessHeld(context, active?.hash), active);
}

function namesOf({ administrators, trustDomain, trustDomains, peopleCa }: LastmileConfig) {
  const served = [trustDomain, ...trustDomains.map(({ name }) => name)];
  return { administrators, trustDomain, trustDomains: served, peoplePrefix: peopleCa?.prefix };
}
