/** Verifies that each policy activation since the last accepted one is authorised by the policy before it. */

import type { PolicySet } from '../../../../policy/decision.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { Activation, ActivationRecord, ActivationStore } from '../../../state/tables/activation-rows.ts';
import type { PolicyCursorRows } from '../../../state/tables/policy-cursor-rows.ts';
import type { KnownPolicy } from '../../../state/tables/policy-rows.ts';
import { compileWhileServing } from '../reader.ts';
import { checkActivationApproval } from './approval-check.ts';
import { activatedText } from './policy-compression.ts';

export interface VerifiedActivations {
  readonly latest: ActivationRecord;
  /** The last accepted activation. It is the one in `latest` unless `rejectionReason` is set. */
  readonly active: Activation;
  /** The number of a change that has `active`. */
  readonly number: number;
  readonly rejectionReason: string | undefined;
}

type Cursor = Pick<PolicyCursorRows, 'number' | 'put'>;

export class ActivationChain {
  readonly #store: ActivationStore;
  readonly #followed: Cursor;
  #number: number;
  /** Returns this broker's active policy, to avoid compiling it again. */
  activePolicy: () => PolicySet | undefined = () => undefined;

  /** Reads only the replica, unless it is replaced by a function that can also find dropped texts. */
  textOf: (hash: string) => Promise<Uint8Array> = (hash) => activatedText(this.#store, hash);

  private constructor(store: ActivationStore, followed: Cursor, number: number) {
    this.#store = store;
    this.#followed = followed;
    this.#number = number;
  }

  /**
   * A new broker trusts the cluster's current policy, unless `own`, the active policy in its log, is governed.
   * `store` must already contain a policy. @throws StateError
   */
  static async open(
    store: ActivationStore,
    followed: Cursor,
    own: KnownPolicy | undefined,
  ): Promise<ActivationChain> {
    const last = await store.number();
    let number = followed.number();
    if (number === undefined || number > last) {
      number =
        own?.isGoverned === true
          ? (await store.from(1)).findLast(({ inForce: active }) => active.hash === own.hash)?.number
          : last;
      if (number === undefined)
        throw new StateError(
          `this broker's policy, ${own?.hash}, has \`governance\` and was never the cluster's policy: give the broker an empty state and a new log`,
        );
      followed.put(number);
    }
    return new ActivationChain(store, followed, number);
  }

  /** @throws if a policy in the chain cannot be read */
  async read(): Promise<VerifiedActivations> {
    let accepted = this.#number;
    const rows = await this.#store.from(accepted);
    let { inForce: active } = rows[0]!;
    let rejectionReason: string | undefined;
    for (const { number, inForce: next } of rows) {
      // Skip a rejected activation instead of stopping, so that an operator can recover with a later one.
      rejectionReason = await this.rejectionReason(active, next, number);
      if (rejectionReason !== undefined) continue;
      active = next;
      accepted = number;
      if (number <= this.#number) continue;
      this.#followed.put(number);
      this.#number = number;
    }
    return { latest: rows.at(-1)!, active, number: accepted, rejectionReason };
  }

  /** Returns why `next`, in change `number`, may not replace `active`. Senders choose the IDs, so those prove nothing. */
  async rejectionReason(active: Activation, next: Activation, number: number): Promise<string | undefined> {
    if (next.hash === active.hash) return undefined;
    const first = next.agreement && (await this.#store.firstUnder(next.agreement.id));
    const lack =
      first !== undefined && first < number
        ? 'has an approval that was used before'
        : await checkActivationApproval(await this.policy(active.hash), next);
    return lack && `the activation of ${next.hash} at ${next.origin} ${lack}`;
  }

  async policy(hash: string): Promise<PolicySet> {
    const activePolicy = this.activePolicy();
    if (activePolicy?.hash === hash) return activePolicy;
    return (await compileWhileServing(await this.textOf(hash), { file: hash })).policy;
  }
}
