/**
 * Gives the consecutive states of access that the audit logs record. Reviews of a past time and lists of changes both
 * read this timeline, so they cannot disagree. It says nothing about entries that were not read: `History` has the gaps.
 */

import type { Period } from '../../../audit/query/queries.ts';
import { byTime, type Logs } from '../log-records.ts';
import { type AccessLog, predecessorOf, readDeployments } from './deployments.ts';
import { type AccessStep, stepsOf } from './steps.ts';

interface Deployment {
  readonly origins: readonly string[];
  readonly steps: readonly AccessStep[];
  /** The time of the restore that began it, or empty. */
  readonly restoredAt: string;
  /** Undefined if none of its logs was read. */
  readonly predecessor: Deployment | undefined;
}

/** A time in which one policy was active. */
interface PolicySpan {
  readonly policy: string;
  readonly since: string;
  /** Exclusive. Undefined for the latest policy. */
  readonly until: string | undefined;
}

export class AccessTimeline {
  readonly #deployments: readonly Deployment[];
  /** The deployment of the first log, with those before and after it. Oldest first. */
  readonly #lineage: readonly Deployment[];

  private constructor(deployments: readonly Deployment[], first: string | undefined) {
    this.#deployments = deployments;
    const own = deployments.find(({ origins }) => origins.includes(first ?? '')) ?? deployments[0];
    this.#lineage = own === undefined ? [] : lineageOf(own, deployments);
  }

  /** Reads every activation, manifest and freeze of the logs, and no policy's text. */
  static async read(logs: Logs): Promise<AccessTimeline> {
    const deployments: Deployment[] = [];
    for (const members of await readDeployments(logs)) deployments.push(await replayed(members, deployments));
    return new AccessTimeline(deployments, logs[0]?.origin);
  }

  /** Returns the steps of every deployment, oldest first. `until` is exclusive. */
  stepsIn({ since = '', until }: Period = {}): AccessStep[] {
    return this.#deployments
      .flatMap(({ steps }) => steps)
      .filter(({ cause: { time } }) => time >= since && (until === undefined || time < until))
      .sort((one, other) => byTime(one.cause, other.cause));
  }

  /** Returns the deployment that served at `time`, or else the earliest. Its steps are in the order of its logs. */
  deploymentAt(time: string): Pick<Deployment, 'steps' | 'restoredAt'> & { readonly isReplaced: boolean } {
    const served = this.#lineage.findLast(({ restoredAt }) => restoredAt < time) ?? this.#lineage[0];
    const { steps = [], restoredAt = '' } = served ?? {};
    return { steps, restoredAt, isReplaced: served !== this.#lineage.at(-1) };
  }

  /** Returns the policies that were active in a period, oldest first. The first one may have begun before it. */
  policiesIn({ since = '', until }: Period = {}): PolicySpan[] {
    const starts = this.#lineage
      .flatMap(({ steps }) => steps)
      .filter(({ before, after }) => before.policy !== after.policy);
    return starts
      .map(({ after, cause }, i) => ({
        policy: after.policy ?? '',
        since: cause.time,
        until: starts[i + 1]?.cause.time,
      }))
      .filter((span) => span.until === undefined || span.until > since)
      .filter((span) => until === undefined || span.since < until);
  }
}

async function replayed(logs: readonly AccessLog[], earlier: readonly Deployment[]): Promise<Deployment> {
  const [restore] = logs.flatMap((log) => log.restore ?? []);
  const restoredAt = restore?.time ?? '';
  const origin = restore && predecessorOf(restore);
  const predecessor = earlier.find(({ origins }) => origin && origins.includes(origin));
  // After a drill, the predecessor goes on.
  const replaced = predecessor?.steps.filter(({ cause }) => cause.time < restoredAt);
  const steps = await stepsOf(logs, origin && replaced ? { origin, steps: replaced } : undefined);
  return { origins: logs.map((log) => log.origin), steps, restoredAt, predecessor };
}

function lineageOf(own: Deployment, all: readonly Deployment[]): Deployment[] {
  const lineage = [own];
  for (let earlier = own.predecessor; earlier !== undefined; earlier = earlier.predecessor) {
    lineage.unshift(earlier);
  }
  for (const later of all) {
    if (later.predecessor === lineage.at(-1)) lineage.push(later);
  }
  return lineage;
}
