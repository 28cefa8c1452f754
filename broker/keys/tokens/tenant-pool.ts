/** Keeps each tenant to its share of the tokens, however many workloads it has. */

import { Failure } from '../../common/errors/failure.ts';
import { FairQueue } from '../../common/fair-queue.ts';
import type { Binding } from '../token-keys.ts';
import { TokenPool } from './token-pool.ts';

export interface TenantShare {
  readonly id: string;
  /** `rate`: in a second, of which a second's worth may come at once. */
  readonly limits: { readonly sessions: number; readonly rate: number };
}

type Asked = Parameters<TokenPool['choose']>;

interface Waiting {
  readonly asked: Asked;
  readonly resolve: (binding: Binding | Promise<Binding>) => void;
  readonly reject: (failure: unknown) => void;
}

interface Account {
  /** As they were at its last request. */
  limits: TenantShare['limits'];
  /** Operations in the pool: at a token, or waiting for one. */
  taken: number;
  /** Of `rate`, what was left at `at`, on the monotonic clock. */
  left: number;
  at: number;
  readonly waiting: FairQueue<Waiting>;
  sweep: NodeJS.Timeout | undefined;
}

const MAX_WAITING = 2048;
const SWEEP_MS = 25;

/**
 * The pool shares among workloads, and a tenant can have as many as it likes. So no more than `sessions` operations with its
 * keys are let into the pool; the others wait here, where they are in nobody's way but its own.
 *
 * What is counted is permitted work, so that strangers use up nothing. The broker's own signatures (CRLs) are not counted.
 */
export class TenantPool extends TokenPool {
  readonly #tenantOf: (key: string) => TenantShare | undefined;
  /** By the id of the tenant, so that another policy does not begin the count anew. */
  readonly #accounts = new Map<string, Account>();
  readonly #accountOf = new WeakMap<Binding, Account>();

  constructor(
    tenantOf: (key: string) => TenantShare | undefined,
    ...pool: ConstructorParameters<typeof TokenPool>
  ) {
    super(...pool);
    this.#tenantOf = tenantOf;
  }

  override choose(...asked: Asked): Binding | Promise<Binding> {
    const [subject, version] = asked;
    const tenant = version === undefined ? undefined : this.#tenantOf(version.name);
    if (tenant === undefined || !subject.startsWith('spiffe://')) return super.choose(...asked);
    const account = this.#account(tenant);
    const { sessions, rate } = tenant.limits;
    if (account.left < 1)
      throw new Failure('BUSY', `the tenant of this key has used its ${rate} operations a second: slow down`);
    if (account.waiting.size >= MAX_WAITING)
      throw new Failure(
        'BUSY',
        `too much work waits for the ${sessions} sessions of this key's tenant: slow down`,
      );
    account.left--;
    if (account.taken < sessions && account.waiting.size === 0) return this.#enter(account, asked);
    account.sweep ??= setInterval(() => this.#sweep(account), SWEEP_MS);
    return new Promise((resolve, reject) => account.waiting.push(subject, { asked, resolve, reject }));
  }

  override release(binding: Binding, error?: unknown): void {
    super.release(binding, error);
    const account = this.#accounts.size === 0 ? undefined : this.#accountOf.get(binding);
    if (account === undefined) return;
    this.#accountOf.delete(binding);
    this.#leave(account);
  }

  override close(): void {
    super.close();
    // The pool refuses each of them.
    for (const account of this.#accounts.values()) this.#admit(account, Number.POSITIVE_INFINITY);
  }

  #account({ id, limits }: TenantShare): Account {
    const now = performance.now();
    let account = this.#accounts.get(id);
    if (account === undefined) {
      account = {
        limits,
        taken: 0,
        left: limits.rate,
        at: now,
        waiting: new FairQueue(() => 1),
        sweep: undefined,
      };
      this.#accounts.set(id, account);
    }
    account.limits = limits;
    account.left = Math.min(limits.rate, account.left + ((now - account.at) * limits.rate) / 1000);
    account.at = now;
    return account;
  }

  /** @throws what the pool throws: then nothing is taken */
  #enter(account: Account, asked: Asked): Binding | Promise<Binding> {
    const choice = super.choose(...asked);
    account.taken++;
    const given = (binding: Binding): Binding => {
      this.#accountOf.set(binding, account);
      return binding;
    };
    if (!(choice instanceof Promise)) return given(choice);
    return choice.then(given, (failure: unknown) => {
      this.#leave(account);
      throw failure;
    });
  }

  #leave(account: Account): void {
    account.taken--;
    this.#admit(account, account.limits.sessions);
  }

  #admit(account: Account, sessions: number): void {
    const serve = (waiting: Waiting): boolean => {
      try {
        if (!isOver(waiting)) waiting.resolve(this.#enter(account, waiting.asked));
      } catch (failure) {
        waiting.reject(failure);
      }
      return true;
    };
    while (account.taken < sessions && account.waiting.take(serve));
    if (account.waiting.size > 0) return;
    clearInterval(account.sweep);
    account.sweep = undefined;
  }

  #sweep(account: Account): void {
    account.waiting.sweep(isOver);
    this.#admit(account, account.limits.sessions);
  }
}

/** Then it has been told. */
function isOver({ asked: [, , { signal, deadline }], reject }: Waiting): boolean {
  if (signal?.aborted === true) reject(new Failure('CANCELLED', 'the caller went away'));
  else if (deadline <= performance.now())
    reject(
      new Failure('DEADLINE_EXCEEDED', "the deadline passed while waiting for a session of the key's tenant"),
    );
  else return false;
  return true;
}
