/** Finds the policies that were active before a recovery, and begins the hold on a policy file that has one of them. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { allEntries } from '../../audit/query/queries.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import type { LastmileConfig } from '../config/config.ts';
import { sharedText } from '../policy/cluster/policy-compression.ts';
import { PolicyHistory, policyHash, readPolicyFile } from '../policy/history.ts';
import { RecoveryHold } from '../policy/recovery-hold.ts';

/** The hashes of the policies that a log shows to have been active. */
export class LoggedPolicies {
  readonly hashes = new Set<string>();
  /** The policy of the last activation, or empty. */
  last = '';
  #beforeLast = '';
  #hasLastFailed = false;

  static async read({ reader }: Sequencer): Promise<LoggedPolicies> {
    const filter = { kind: 'policy', operation: 'activate' };
    const found: Entry[] = [];
    for await (const { entry } of allEntries(reader.queries({}), filter)) found.push(entry);
    const logged = new LoggedPolicies();
    for (const entry of found.sort((a, b) => a.leaf - b.leaf)) logged.add(entry);
    return logged;
  }

  /** Takes entries of any kind, oldest first. */
  add({ kind, operation, decision, detail = {} }: Entry): void {
    if (kind !== 'policy' || operation !== 'activate') return;
    if (decision !== 'allow') {
      if (detail['offered'] === this.last) this.#hasLastFailed = true;
      return;
    }
    this.last = String(detail['after']);
    this.#beforeLast = String(detail['before'] ?? '');
    this.#hasLastFailed = false;
    this.hashes.add(this.last);
    if (this.#beforeLast !== '') this.hashes.add(this.#beforeLast);
  }

  /** An activation that cannot write the policy file is recorded and then refused. It supersedes nothing. */
  enforcedAfter(hash: string): string {
    return this.#hasLastFailed && hash === this.last ? this.#beforeLast : hash;
  }
}

/** Returns the cluster's policy according to a member's state. A canary or a lagging member enforces another. */
export function clusterPolicyIn(store: StateStore): string | undefined {
  const rows = new ActivationRows(store);
  return rows.from(rows.number()).at(-1)?.inForce.hash;
}

interface RecoveredPolicies {
  readonly logged: LoggedPolicies;
  /** The policy that the broker will start with, or empty. */
  readonly active: string;
  /** The last policy that is known to have been activated, or empty. */
  readonly latest: string;
}

/**
 * Every recovery calls this before a broker can start from its result.
 * @returns the hash of the policy file if the hold applies to it now
 */
export async function holdSupersededPolicies(
  config: Pick<LastmileConfig, 'state' | 'policy'>,
  store: StateStore,
  { logged, active, latest }: RecoveredPolicies,
): Promise<{ readonly supersededPolicyFile?: string }> {
  const directory = statePath(config.state, 'policies');
  const history = await PolicyHistory.open(directory);
  const rows = new ActivationRows(store);
  // A standalone broker deletes the shared texts.
  const shared = await sharedText(asPort(rows), latest);
  if (shared !== undefined) await history.keep(shared);
  // A member that joined late has neither texts nor entries for the policies before that.
  const ofCluster = rows
    .from(1)
    .flatMap(({ inForce, stage }) => (stage ? [inForce.hash, stage.activation.hash] : [inForce.hash]));
  const found = [...(await history.list()), ...logged.hashes, ...ofCluster];
  const hold = await RecoveryHold.open(directory);
  await hold.begin(found, active, logged.enforcedAfter(latest));
  // The broker checks the file again, and reports one that it cannot read.
  const bytes = await readPolicyFile(config.policy).catch(() => undefined);
  if (bytes === undefined || !hold.holds(policyHash(bytes), active)) return {};
  const file = await history.keep(bytes);
  await hold.noteStale(file);
  return { supersededPolicyFile: file };
}
