/** Which activations of its cluster a broker believes: each that the policy before it allows, from where the broker was. */

import type { ApprovalPolicy } from '../../../../policy/quorum.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { Activated, ActivatedStore, Activation } from '../../../state/tables/activated-rows.ts';
import type { FollowedRows } from '../../../state/tables/policy-cursor-rows.ts';
import type { KnownPolicy } from '../../../state/tables/policy-rows.ts';
import { compileWhileServing } from '../reader.ts';
import { lackOfAgreement } from './agreement.ts';
import { activatedText } from './texts.ts';

export interface Believed {
  readonly latest: Activated;
  /** That of `latest`, unless there is an objection: then the last to which there is none. */
  readonly inForce: Activation;
  readonly objection: string | undefined;
}

export class Chain {
  readonly #store: ActivatedStore;
  readonly #followed: FollowedRows;
  #number: number;
  /** Saves reading a policy that this broker has in force. */
  atHand: () => ApprovalPolicy | undefined = () => undefined;

  private constructor(store: ActivatedStore, followed: FollowedRows, number: number) {
    this.#store = store;
    this.#followed = followed;
    this.#number = number;
  }

  /**
   * A broker that is new takes the cluster as it finds it, unless it has a governed policy of its own.
   *
   * @param store has a policy
   * @param own what this broker's log has in force
   * @throws StateError
   */
  static async open(
    store: ActivatedStore,
    followed: FollowedRows,
    own: KnownPolicy | undefined,
  ): Promise<Chain> {
    const last = await store.number();
    let number = followed.number();
    if (number === undefined || number > last) {
      number =
        own?.isGoverned === true
          ? (await store.from(1)).findLast(({ inForce }) => inForce.hash === own.hash)?.number
          : last;
      if (number === undefined)
        throw new StateError(
          `the policy of this broker, ${own?.hash}, has \`governance\` and was never that of the cluster: give the broker an empty state and a new log`,
        );
      followed.put(number);
    }
    return new Chain(store, followed, number);
  }

  /** @throws when a policy on the way cannot be read */
  async read(): Promise<Believed> {
    const rows = await this.#store.from(this.#number);
    let { inForce } = rows[0]!;
    let objection: string | undefined;
    for (const { number, inForce: next } of rows) {
      // One that is refused is passed over: an operator can lead the cluster back from it.
      objection = await this.objection(inForce, next, number);
      if (objection !== undefined) continue;
      inForce = next;
      if (number <= this.#number) continue;
      this.#followed.put(number);
      this.#number = number;
    }
    return { latest: rows.at(-1)!, inForce, objection };
  }

  /**
   * Why `next` may not replace `inForce`, in words; undefined: it may. Ids prove nothing: whoever sends a change chooses them.
   *
   * @param number of the change that names `next`
   */
  async objection(inForce: Activation, next: Activation, number: number): Promise<string | undefined> {
    if (next.hash === inForce.hash) return undefined;
    const first = next.agreement && (await this.#store.firstUnder(next.agreement.id));
    const lack =
      first !== undefined && first < number
        ? 'has an approval that was used before'
        : await lackOfAgreement(await this.policy(inForce.hash), next);
    return lack && `the activation of ${next.hash} at ${next.origin} ${lack}`;
  }

  /** @throws PolicyError, StateError */
  async policy(hash: string): Promise<ApprovalPolicy> {
    const atHand = this.atHand();
    if (atHand?.hash === hash) return atHand;
    return (await compileWhileServing(await activatedText(this.#store, hash), { file: hash })).policy;
  }
}
