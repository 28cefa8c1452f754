/** Connects the retirement of old key versions to the policy, the state, destructions and approvals. */

import {
  AutomaticDestruction,
  type AutomaticDestructionOptions,
} from '../../api/control/keys/automatic-destruction.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { Retirement, type RetirementOptions } from '../../keys/retirement/retirement.ts';
import { RetirementSchedule } from '../../keys/retirement/retirement-schedule.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { lastExpiryUnderCrl } from '../../state/tables/crl-rows.ts';
import type { ClusterPolicy } from '../policy/cluster/cluster-policy.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';

type RetirementDependencies = Omit<RetirementOptions, 'lastCertificateExpiry'> &
  Omit<AutomaticDestructionOptions, 'policy'> & {
    readonly store: StateStore;
    readonly policy: Pick<PolicyHolder, 'current'>;
    readonly cluster: Cluster | undefined;
    readonly clusterPolicy?: Pick<ClusterPolicy, 'enforcesActivePolicy'> | undefined;
    readonly log: Log;
  };

export interface RetirementComponents extends AsyncDisposable {
  readonly retirement: Retirement;
  readonly schedule: RetirementSchedule;
}

export function openRetirement(parts: RetirementDependencies): RetirementComponents {
  const { store, policy, clusterPolicy } = parts;
  const retirement = new Retirement({
    ...parts,
    lastCertificateExpiry: ({ name, version }) => lastExpiryUnderCrl(store, name, version),
  });
  const destruction = new AutomaticDestruction({ ...parts, policy: () => policy.current });
  const schedule = new RetirementSchedule({
    ...parts,
    retirement,
    settingOf: (key) => {
      // A staged policy may still be rolled back, which would not undo a retirement.
      if (clusterPolicy?.enforcesActivePolicy === false) return undefined;
      return policy.current.keyTerms(key)?.retire;
    },
    destroy: (due) => destruction.begin(due),
  });
  return { retirement, schedule, [Symbol.asyncDispose]: () => schedule[Symbol.asyncDispose]() };
}
