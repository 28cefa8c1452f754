/** Registers the conformance suite of each state port, to run against every backend. */

import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { asPort, type Port, portOf } from '../../../broker/state/sqlite/port.ts';
import { AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { ActivationRows } from '../../../broker/state/tables/activation-rows.ts';
import { ApprovalRows } from '../../../broker/state/tables/approval-rows.ts';
import { BearerRows } from '../../../broker/state/tables/bearer-rows.ts';
import { BudgetRows } from '../../../broker/state/tables/budget-rows.ts';
import { CertificateRows } from '../../../broker/state/tables/certificate-rows.ts';
import { ConsumerRows } from '../../../broker/state/tables/consumer-rows.ts';
import { CrlRows } from '../../../broker/state/tables/crl-rows.ts';
import { DestructionRows } from '../../../broker/state/tables/destruction-rows.ts';
import { EncryptionRows } from '../../../broker/state/tables/encryption-rows.ts';
import { FreezeRows } from '../../../broker/state/tables/freeze-rows.ts';
import { GuardRows } from '../../../broker/state/tables/guard-rows.ts';
import { HeldKeyRows } from '../../../broker/state/tables/held-key-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { KeySetAgeRows } from '../../../broker/state/tables/key-set-age-rows.ts';
import { MinDecryptRows } from '../../../broker/state/tables/min-decrypt-rows.ts';
import { PinRows } from '../../../broker/state/tables/pin-rows.ts';
import { PlanRows } from '../../../broker/state/tables/plan-rows.ts';
import { PolicyRows } from '../../../broker/state/tables/policy-rows.ts';
import { RenewalDismissalRows } from '../../../broker/state/tables/renewal-dismissal-rows.ts';
import { RequestRows } from '../../../broker/state/tables/request-rows.ts';
import { RotationRows } from '../../../broker/state/tables/rotation-rows.ts';
import { SerialRows } from '../../../broker/state/tables/serial-rows.ts';
import { SharedApprovalRows } from '../../../broker/state/tables/shared-approval-rows.ts';
import { TokenRows } from '../../../broker/state/tables/token-rows.ts';
import { WindowRows } from '../../../broker/state/tables/window-rows.ts';
import { SqliteWriter } from '../../../broker/state/tables/writes.ts';
import { describeAcceptedReadStore } from './accepted-read-store.ts';
import { describeApprovalStore, describeSharedApprovalStore } from './approval-store.ts';
import { describeBearerStore } from './bearer-store.ts';
import { describeBudgetStore, type TakenStore } from './budget-store.ts';
import { describeCertificateStore, describeCrlStore } from './certificate-store.ts';
import { describeConsumerStore } from './consumer-store.ts';
import { describeDestructionStore } from './destruction-store.ts';
import { describeEncryptionStore } from './encryption-store.ts';
import { describeFreezeStore } from './freeze-store.ts';
import { describeGuardStore } from './guard-store.ts';
import { describeHeldKeyStore } from './held-key-store.ts';
import { describeKeyStore } from './key-store.ts';
import { describeMinDecryptStore } from './min-decrypt-store.ts';
import { describePinStore } from './pin-store.ts';
import { describeActivatedStore, describePolicyHistory, describePolicyStore } from './policy-store.ts';
import { describeRenewalDismissalStore } from './renewal-dismissal-store.ts';
import { describeRequestStore } from './request-store.ts';
import { describeKeySetAgeStore, describePlanStore, describeRotationStore } from './rotation-store.ts';
import { describeSerialStore, describeTokenStore } from './token-store.ts';
import { describeWindowStore } from './window-store.ts';

/** A backend through which the suites call a port. */
export interface Way {
  readonly name: string;
  /** An empty state, for one test. */
  readonly open: () => StateStore;
  readonly reach: <T extends object>(port: Port<T>) => Port<T>;
}

/** The source code of each table class that has a suite. */
export const behindPorts: string[] = [];
const suites: ((way: Way) => void)[] = [];

/** @param Rows the SQLite table class that implements the port */
function hold<T extends object>(
  Rows: new (store: StateStore) => T,
  describeStore: (name: string, make: () => Port<T>) => void,
): void {
  behindPorts.push(String(Rows));
  suites.push(({ name, open, reach }) => describeStore(name, () => reach(portOf(Rows, open()))));
}

/** Like `hold`, for tables that are reserved and written atomically with others. Also supplies the reservation store. */
function holdTaken<T extends object>(
  Rows: new (store: StateStore) => T,
  describeStore: (name: string, make: () => TakenStore<T>) => void,
): void {
  behindPorts.push(String(Rows));
  suites.push(({ name, open, reach }) =>
    describeStore(name, () => {
      const store = open();
      return { rows: reach(portOf(Rows, store)), state: reach(asPort(new SqliteWriter(store))) };
    }),
  );
}

hold(ApprovalRows, describeApprovalStore);
hold(SharedApprovalRows, describeSharedApprovalStore);
hold(RotationRows, describeRotationStore);
hold(PlanRows, describePlanStore);
hold(KeySetAgeRows, describeKeySetAgeStore);
hold(ConsumerRows, describeConsumerStore);
hold(DestructionRows, describeDestructionStore);
hold(PinRows, describePinStore);
hold(MinDecryptRows, describeMinDecryptStore);
hold(CertificateRows, describeCertificateStore);
hold(CrlRows, describeCrlStore);
hold(BearerRows, describeBearerStore);
hold(RenewalDismissalRows, describeRenewalDismissalStore);
hold(HeldKeyRows, describeHeldKeyStore);
hold(KeyRows, describeKeyStore);
hold(FreezeRows, describeFreezeStore);
hold(EncryptionRows, describeEncryptionStore);
hold(ActivationRows, describeActivatedStore);
hold(TokenRows, describeTokenStore);
hold(SerialRows, describeSerialStore);
holdTaken(BudgetRows, describeBudgetStore);
holdTaken(GuardRows, describeGuardStore);
holdTaken(RequestRows, describeRequestStore);
holdTaken(WindowRows, describeWindowStore);

// Its suite also changes the key versions that the rows belong to.
behindPorts.push(String(AcceptedReadRows));
suites.push(({ name, open, reach }) =>
  describeAcceptedReadStore(name, () => {
    const store = open();
    return { store, rows: reach(portOf(AcceptedReadRows, store)) };
  }),
);

export function describeSharedStores(way: Way): void {
  for (const describeOne of suites) describeOne(way);
}

/** Runs the suites of ports that are local to one broker. */
export function describeOwnStores({ name, open, reach }: Way): void {
  describePolicyStore(name, () => reach(asPort(new PolicyRows(open()))));
  describePolicyHistory(name, reach);
}
