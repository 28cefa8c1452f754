/** Finds the latest change that affected one key's users, approvers, administrators or limits. */

import type { FactDifference } from '../../../../policy/diff/access-facts.ts';
import { sentenceOf } from '../../../../policy/diff/fact-sentences.ts';
import { byRank } from '../../../../policy/diff/gain-ranks.ts';
import { type RankedDifference, rankChange } from '../../../../policy/diff/ranked-change.ts';
import type { History } from '../../../audit/history/history.ts';
import { messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
import { plainText } from '../../document/builders.ts';
import { formatTime } from '../../document/format.ts';
import { isDenial } from '../../shared/denied-request.ts';
import { type Approved, Votes } from '../access-history/approvals.ts';
import { MANIFEST } from '../access-history/deployments.ts';
import { administratorDifferences, compareModels, freezeDifferences } from '../access-history/differences.ts';
import { PastPolicies } from '../access-history/past-policies.ts';
import type { AccessStep } from '../access-history/steps.ts';
import { AccessTimeline } from '../access-history/timeline.ts';
import { fileChanges } from '../access-history/trust-changes.ts';
import { byline } from '../blocks.ts';
import { byTime, type Change, changesOf, describeChange, type Logs, listOf } from '../log-records.ts';
import type { ReadPolicy } from '../stored-policy.ts';
import type { KeyScope } from './key-scope.ts';

export interface KeyChange extends Approved {
  readonly time: string;
  readonly leaf: number;
  /** The entry's log, or empty if only one was read. */
  readonly origin: string;
  /** In words. It starts with "by", or with "announced by" if the author is only a claim. */
  readonly author: string;
  readonly reason: string;
  /** What it changed for the key, most dangerous first. Empty if the change could not be read, and so may not have affected the key. */
  readonly sentences: readonly string[];
}

export interface LastChange {
  /** Null if none was found. */
  readonly change: KeyChange | null;
  /** Why a later change may have been missed. Empty if the search was complete. */
  readonly unknown: readonly string[];
}

interface Asked {
  readonly key: string;
  readonly scope: KeyScope;
  readonly hasActiveVersion: boolean;
}

/** Each comparison fetches a policy, which adds an audit entry. */
const MAX_COMPARISONS = 50;
const STOPPING = ['Suspend', 'Deactivate', 'Compromise', 'Destroy'].map((verb) => `Admin.${verb}KeyVersion`);
const RELOADS = { operation: ['configure', 'Admin.ReloadConfiguration'] };
const FIRST_POLICY = 'the first policy was activated';

/** Looks newest first, and reads a policy's text only if its audit entry may be about the key. */
export async function lastChangeOfKey(history: History, read: ReadPolicy, asked: Asked): Promise<LastChange> {
  try {
    const { found, gaps } = await history.ask(
      (_log, logs) => new ChangeSearch(logs, new PastPolicies(read), asked).run(),
      ({ change }) => ({ about: 'all-entries', since: change?.time }),
    );
    return { ...found, unknown: [...found.unknown, ...messagesOf(verdictOf(gaps, 'absence').blocking)] };
  } catch (error) {
    // The rest of a key's review needs no audit log.
    if (isDenial(error)) return { change: null, unknown: ['your role may not read the audit log'] };
    if (!(error instanceof LastmileError || error instanceof CliError)) throw error;
    return { change: null, unknown: [`the audit log could not be read: ${error.message}`] };
  }
}

class ChangeSearch {
  readonly #logs: Logs;
  readonly #policies: PastPolicies;
  readonly #asked: Asked;
  readonly #unknown = new Set<string>();
  #comparisons = 0;

  constructor(logs: Logs, policies: PastPolicies, asked: Asked) {
    this.#logs = logs;
    this.#policies = policies;
    this.#asked = asked;
  }

  async run(): Promise<LastChange> {
    const change = await this.#latest();
    return { change, unknown: [...this.#unknown] };
  }

  async #latest(): Promise<KeyChange | null> {
    const [timeline, ofState] = await Promise.all([AccessTimeline.read(this.#logs), this.#changeOfState()]);
    const steps = timeline.stepsIn();
    for (const step of steps.toReversed()) {
      if (ofState !== undefined && step.cause.time <= ofState.time) break;
      if (this.#comparisons === MAX_COMPARISONS) {
        this.#unknown.add(`the search ended at ${formatTime(step.cause.time)}, and found no later change`);
        return null;
      }
      const sentences = await this.#sentencesOf(step);
      if (sentences?.length === 0) continue;
      const change = await this.#withAuthor(step, steps);
      return await this.#described(change, step.activations ?? [change], sentences ?? []);
    }
    return ofState === undefined ? null : await this.#described(ofState, [ofState], [stateSentence(ofState)]);
  }

  /** Returns the change of a version that stopped the key, or ended such a time. A rotation is neither. */
  async #changeOfState(): Promise<Change | undefined> {
    const { key, hasActiveVersion } = this.#asked;
    const operation = hasActiveVersion ? 'Admin.ResumeKeyVersion' : STOPPING;
    const changes = await changesOf(this.#logs, { key, operation });
    return changes
      .filter(({ outcome }) => outcome === 'done')
      .sort(byTime)
      .at(-1);
  }

  /** Returns none if the step left the key alone, and undefined if it cannot be read. */
  async #sentencesOf(step: AccessStep): Promise<string[] | undefined> {
    const { before, after } = step;
    if (before.policy === '' && after.policy !== '') return [FIRST_POLICY];
    const ofPolicy = await this.#policyDifferences(step);
    if (ofPolicy === undefined) return undefined;
    const isOwn = (difference: FactDifference): boolean => this.#asked.scope.isAffectedBy(difference);
    const others = [...this.#administratorDifferences(step), ...freezeDifferences(step)];
    const ranked = ofPolicy.filter(isOwn).sort(byRank);
    return [...ranked.map(({ text }) => text), ...others.filter(isOwn).map(sentenceOf)];
  }

  async #policyDifferences(step: AccessStep): Promise<readonly RankedDifference[] | undefined> {
    const { before, after, activations } = step;
    if (before.policy === after.policy) return [];
    // A member that skipped a version compared the new policy with another one.
    const { detail = {} } = activations?.find((entry) => entry.detail['before'] === before.policy) ?? {};
    const lines = detail['furtherDifferences'] ? [] : listOf(detail['differences']).map(String);
    if (!this.#asked.scope.mayBeAffectedBy(lines)) return [];
    this.#comparisons++;
    const onlyPolicy = { ...step, after: { ...before, policy: after.policy } };
    const comparison = await compareModels(onlyPolicy, this.#policies);
    return comparison && rankChange(comparison.written, [], comparison.differences).differences;
  }

  /** The first administrators of a deployment come with its first policy. */
  #administratorDifferences(step: AccessStep): readonly FactDifference[] {
    if (step.before.administrators.size === 0) return [];
    const differences = administratorDifferences(step);
    if (differences !== undefined) return differences;
    this.#unknown.add('the logs do not record every change of the administrators');
    return [];
  }

  /** A manifest has no author. An announcement or a reload may name one. */
  async #withAuthor(step: AccessStep, steps: readonly AccessStep[]): Promise<Change> {
    const { cause } = step;
    if (cause.kind !== MANIFEST.kind) return cause;
    const reloads = await changesOf(this.#logs, { ...RELOADS, since: cause.time });
    const changes = await fileChanges(this.#logs, steps, cause.time, reloads);
    return changes.find((one) => one.step === step)?.change ?? cause;
  }

  /** @param entries those of the change at every member */
  async #described(change: Change, entries: readonly Change[], sentences: string[]): Promise<KeyChange> {
    const { time, leaf, origin = '', reason } = change;
    const votes = await Votes.read(this.#logs, entries);
    return { time, leaf, origin, author: plainText(byline(change)), reason, sentences, ...votes.of(entries) };
  }
}

function stateSentence(change: Change): string {
  const { key, version, state } = change;
  return state === undefined ? describeChange(change) : `${key}@${version} became ${state}`;
}
