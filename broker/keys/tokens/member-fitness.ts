/** Reports in each heartbeat what this member's tokens can serve, and reads the same of the other members. */

import { z } from 'zod';
import type { Cluster, Peer } from '../../state/cluster/cluster.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { TokenKeys } from '../token-keys.ts';
import { FITNESS, type Fitness, fitnessWithin, type TokenFitness } from './token-fitness.ts';

const REPORT = 'serving-tokens';
/** A token that fails more versions is left out of the report, so no caller is sent to it. */
export const MAX_LISTED_VERSIONS = 256;

/** By serial, the tokens that answer, each with the ids of the versions that it cannot use. */
const SERVING_TOKENS = z.record(
  z.string(),
  z.object({
    region: z.string().optional(),
    isSlow: z.boolean(),
    unusable: z.array(z.string()),
    /** The duration of each trial that found a version slow, or without a version, everything. */
    slow: z.array(z.object({ version: z.string().optional(), ms: z.number() })).optional(),
  }),
);
type ServingTokens = z.infer<typeof SERVING_TOKENS>;

/** Like `TokenFitness.within`, for a member's best token among those that hold the version and whose serial is allowed. */
export type FitnessOfMember = (
  version: KeyVersion | undefined,
  isAllowed: (serial: string) => boolean,
  timeMs: number,
) => Fitness;

interface Options {
  readonly cluster: Pick<Cluster, 'report' | 'peers'>;
  readonly keys: Pick<TokenKeys, 'tokens' | 'regions'>;
  readonly fitness: Pick<TokenFitness, 'of' | 'versionsFailingOn' | 'slowTimes'>;
  /** True if the peer is live and ready. */
  readonly isServing: (peer: Peer) => boolean;
}

/** Invariant: a report is never better than what its member can do, so no two members send a caller to each other for long. */
export class MemberFitness implements Disposable {
  readonly #options: Options;
  readonly #reporting: Disposable;
  readonly #read = new WeakMap<Peer['reports'], FitnessOfMember>();

  constructor(options: Options) {
    this.#options = options;
    this.#reporting = options.cluster.report(REPORT, () => this.#servingTokens());
  }

  /** Returns an entry for each other member that serves. */
  all(): readonly FitnessOfMember[] {
    const { cluster, keys, isServing } = this.#options;
    return cluster
      .peers()
      .filter(isServing)
      .map((peer) => this.#read.getOrInsertComputed(peer.reports, () => fitnessOfPeer(peer, keys)));
  }

  #servingTokens(): ServingTokens {
    const { keys, fitness } = this.#options;
    const entries = keys.tokens.flatMap((token) => {
      // Only some rules allow a token in another region.
      if (token.knownSerial === undefined || token.region !== keys.regions.own) return [];
      const overall = fitness.of(token);
      if (overall >= FITNESS.failing) return [];
      const unusable = fitness.versionsFailingOn(token, MAX_LISTED_VERSIONS);
      if (unusable === undefined) return [];
      const slow = fitness
        .slowTimes(token)
        .map(({ version, ms }) => ({ version: version?.id, ms: Math.ceil(ms) }));
      const report = { region: token.region, isSlow: overall === FITNESS.slow, unusable };
      return [[token.knownSerial, slow.length === 0 ? report : { ...report, slow }]];
    });
    return Object.fromEntries(entries);
  }

  [Symbol.dispose](): void {
    this.#reporting[Symbol.dispose]();
  }
}

function fitnessOfPeer(peer: Peer, keys: Options['keys']): FitnessOfMember {
  const tokens = Object.entries(SERVING_TOKENS.safeParse(peer.reports[REPORT]).data ?? {});
  return (version, isAllowed, timeMs) => {
    const able = tokens.filter(
      ([serial, token]) =>
        isAllowed(serial) && (version === undefined || serves(serial, token, version, keys)),
    );
    const each = able.map(([, token]) => fitnessWithin(timeMs, slowMsOf(token, version)));
    return Math.min(FITNESS.unable, ...each) as Fitness;
  };
}

/** Returns the time of the version's slowest operation, if one is slow. */
function slowMsOf(
  { isSlow, slow = [] }: ServingTokens[string],
  version: KeyVersion | undefined,
): number | undefined {
  const times = slow
    .filter((one) => one.version === undefined || one.version === version?.id)
    .map(({ ms }) => ms);
  if (times.length > 0) return Math.max(...times);
  return isSlow ? Number.POSITIVE_INFINITY : undefined;
}

function serves(
  serial: string,
  token: ServingTokens[string],
  version: KeyVersion,
  keys: Options['keys'],
): boolean {
  if (!version.objects.some(({ tokenSerial }) => tokenSerial === serial)) return false;
  if (!keys.regions.admits(version.name, token)) return false;
  return !token.unusable.includes(version.id);
}
