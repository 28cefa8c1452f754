/** Applies an operator's repair of the shared database, including its effects on approvals, budgets and guards. */

import type { LoadedPolicy } from '../../../policy/load/load.ts';
import type { Repairs } from '../../api/control/repair-service.ts';
import { messageOf } from '../../base/unknown.ts';
import { Failure } from '../../common/errors/failure.ts';
import { recordLoss } from '../../keys/object-claims.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { AbsenceRows, goOnCommand, type UsedWindow } from '../../state/tables/absence-rows.ts';
import { usedWindowsOf, WindowRows } from '../../state/tables/window-rows.ts';
import { lifetimeAllowancesOf, loadValidPolicy, planExhaustion } from '../recovery/exhaust.ts';
import { failedGoOnPreview, goOnPreview } from '../status/absence-alarms.ts';

interface RepairParts {
  readonly cluster: Cluster & ClusterRepair;
  readonly store: StateStore;
  /** Returns the text of the active policy, or undefined if it is no longer stored. */
  readonly policyText: () => Promise<Uint8Array | undefined>;
  /** Called once the cluster has given records up. */
  readonly onRecordsLost?: (() => void) | undefined;
}

export function repairsOf({ cluster, store, policyText, onRecordsLost }: RepairParts): Repairs {
  /** Each status request of an outage would otherwise parse the policy again. */
  let loaded: { readonly text: Uint8Array; readonly policy: LoadedPolicy } | undefined;

  async function activePolicy(): Promise<LoadedPolicy> {
    const text = await policyText();
    if (text === undefined) {
      throw new Failure(
        'CONFLICT',
        'this broker does not have the text of the active policy, so its budgets and guards are unknown: use another broker',
        { because: 'policy-unavailable' },
      );
    }
    if (loaded === undefined || Buffer.compare(loaded.text, text) !== 0) {
      loaded = { text, policy: loadValidPolicy(text, 'the active policy') };
    }
    return loaded.policy;
  }

  /** Check now as well as at commit, so that the state read next has all records of the remaining brokers. */
  function requireAllAwaited(origins: readonly string[]): void {
    const awaited = cluster.awaited();
    // A member that was removed during its absence is still awaited.
    const listed = new Set([...cluster.peers().map(({ origin }) => origin), ...awaited]);
    const unknownOrigin = origins.find((origin) => !listed.has(origin));
    if (unknownOrigin !== undefined) {
      throw new Failure(
        'REQUEST_INVALID',
        `${unknownOrigin.slice(0, 255)} is not one of the other brokers: ${[...listed].join(', ')}`,
      );
    }
    const others = awaited.filter((origin) => !origins.includes(origin));
    if (others.length > 0) {
      throw new Failure(
        'CONFLICT',
        `the cluster is also waiting for ${others.join(', ')}: start it, or give up its records too with ${goOnCommand([...origins, ...others])}`,
        { because: 'member-absent' },
      );
    }
  }

  /** An absent member cannot have used an approval that was requested after the majority went on. */
  function approvalsInDoubt(): (id: string) => boolean {
    if (cluster.writeBlockedReason !== undefined) return () => true;
    const earlier = new Set(new AbsenceRows(store).earlierApprovals());
    return (id) => earlier.has(id);
  }

  function plan(policy: LoadedPolicy): ReturnType<typeof planExhaustion> {
    const reasons = {
      ofApprovals: 'the cluster continued without a broker that may have used it',
      ofFreezes:
        "the cluster continued without a broker: this rule's guards do not know what that broker signed last",
      at: new Date().toISOString(),
    };
    return planExhaustion(store, lifetimeAllowancesOf(policy), reasons, approvalsInDoubt());
  }

  function holdsRateLimits(policy: LoadedPolicy): boolean {
    return cluster.hold !== undefined || windowsOf(policy, store).length > 0;
  }

  return {
    async alarms() {
      if (!cluster.awaitsRecords) {
        loaded = undefined;
        return [];
      }
      try {
        const policy = await activePolicy();
        return [goOnPreview(cluster.awaited(), plan(policy).usedUp, holdsRateLimits(policy))];
      } catch (error) {
        return [failedGoOnPreview(cluster.awaited(), messageOf(error))];
      }
    },
    async goOnWithout(origins, isNothingLost) {
      const policy = isNothingLost ? undefined : await activePolicy();
      requireAllAwaited(origins);
      if (policy === undefined) {
        await cluster.goOnWithout(origins, []);
        return { voidApprovals: 0, spentRules: [], frozenRules: [] };
      }
      const { calls, usedUp } = plan(policy);
      await cluster.goOnWithout(origins, [...calls, recordLoss()], windowsOf(policy, store));
      onRecordsLost?.();
      return usedUp;
    },
    async rewriteJournal() {
      await cluster.rewriteJournal();
      return cluster.version;
    },
  };
}

/** Includes the limits of earlier policies that are still in use. */
function windowsOf({ rules }: LoadedPolicy, store: StateStore): readonly UsedWindow[] {
  const listed = rules
    .flatMap(({ dynamic }) => dynamic?.limits ?? [])
    .flatMap(({ id, perMs }) => (perMs === undefined ? [] : { counter: id, perMs }));
  return usedWindowsOf([...listed, ...new WindowRows(store).counters()]);
}
