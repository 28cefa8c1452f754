/** Limits each tenant's token concurrency and request rate, regardless of how many workloads it has. */

import { Failure } from '../../common/errors/failure.ts';
import { FairQueue } from '../../common/fair-queue.ts';
import type { Binding } from '../token-keys.ts';
import { LateRequests } from './late-requests.ts';
import { type SpareRequest, TokenPool } from './token-pool.ts';

export interface TenantShare {
  readonly id: string;
  /** `rate` is in operations per second, with a burst of one second's worth. */
  readonly limits: { readonly sessions: number; readonly rate: number };
}

type ChooseArguments = Parameters<TokenPool['choose']>;

interface Waiting {
  readonly asked: ChooseArguments;
  readonly queuedAt: number;
  readonly resolve: (binding: Binding | Promise<Binding>) => void;
  readonly reject: (failure: unknown) => void;
}

interface Account {
  /** As of the tenant's last request. */
  limits: TenantShare['limits'];
  /** Operations in the pool, running or queued. */
  taken: number;
  /** The token bucket's level at `at`, on the monotonic clock. */
  left: number;
  at: number;
  readonly waiting: FairQueue<Waiting>;
  readonly late: LateRequests;
  sweep: NodeJS.Timeout | undefined;
}

const MAX_WAITING = 2048;
const SWEEP_MS = 25;

/**
 * The pool is fair among workloads, but a tenant can create any number, so operations beyond its `sessions` wait here.
 * Unauthorized requests do not count, so they cannot exhaust a quota. The broker's own CRLs do not count either.
 */
export class TenantPool extends TokenPool {
  readonly #tenantOf: (key: string) => TenantShare | undefined;
  /** Keyed by tenant id, so that a policy change does not reset the counts. */
  readonly #accounts = new Map<string, Account>();
  readonly #accountOf = new WeakMap<Binding, Account>();
  /** The number of tenants with waiting operations. */
  #queues = 0;

  constructor(
    tenantOf: (key: string) => TenantShare | undefined,
    ...pool: ConstructorParameters<typeof TokenPool>
  ) {
    super(...pool);
    this.#tenantOf = tenantOf;
  }

  override choose(...request: ChooseArguments): Binding | Promise<Binding> {
    const [subject, version] = request;
    const tenant = this.#tenantFor(subject, version);
    if (tenant === undefined) return super.choose(...request);
    const account = this.#account(tenant);
    const { sessions, rate } = tenant.limits;
    if (account.left < 1) {
      throw new Failure(
        'BUSY',
        `the tenant of this key has used its ${rate} operations a second: slow down`,
        { because: 'tenant-quota' },
      );
    }
    if (account.waiting.size >= MAX_WAITING) {
      throw new Failure(
        'BUSY',
        `too much work waits for the ${sessions} sessions of this key's tenant: slow down`,
        { because: 'tenant-quota' },
      );
    }
    account.left--;
    if (account.taken < sessions && account.waiting.size === 0) return this.#enter(account, request);
    if (account.sweep === undefined) this.#queues++;
    account.sweep ??= setInterval(() => this.#sweep(account), SWEEP_MS);
    return new Promise((resolve, reject) =>
      account.waiting.push(subject, { asked: request, queuedAt: performance.now(), resolve, reject }),
    );
  }

  /** Counts towards the tenant's sessions, but not its rate: the workload has not asked for another operation. */
  override spare(request: SpareRequest): Binding | undefined {
    const tenant = this.#tenantFor(request.subject, request.version);
    if (tenant === undefined) return super.spare(request);
    const account = this.#account(tenant);
    if (account.taken >= tenant.limits.sessions) return undefined;
    const binding = super.spare(request);
    if (binding === undefined) return undefined;
    account.taken++;
    this.#accountOf.set(binding, account);
    return binding;
  }

  override release(binding: Binding, error?: unknown): void {
    super.release(binding, error);
    const account = this.#accounts.size === 0 ? undefined : this.#accountOf.get(binding);
    if (account === undefined) return;
    this.#accountOf.delete(binding);
    this.#leave(account);
  }

  protected override get isWorkWaiting(): boolean {
    return super.isWorkWaiting || this.#queues > 0;
  }

  override close(): void {
    super.close();
    // Admit every waiting operation, so that the closed pool rejects it.
    for (const account of this.#accounts.values()) this.#admit(account, Number.POSITIVE_INFINITY);
  }

  #tenantFor(subject: string, version: SpareRequest['version']): TenantShare | undefined {
    if (version === undefined || !subject.startsWith('spiffe://')) return undefined;
    return this.#tenantOf(version.name);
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
        waiting: new FairQueue(() => 1, {
          billOf: (subject) => this.accounts.bill(subject, 'tenant'),
          credit: () => this.accounts.creditMs,
        }),
        late: new LateRequests(),
        sweep: undefined,
      };
      this.#accounts.set(id, account);
    }
    account.limits = limits;
    account.left = Math.min(limits.rate, account.left + ((now - account.at) * limits.rate) / 1000);
    account.at = now;
    return account;
  }

  /** @throws errors from the pool, in which case nothing is reserved */
  #enter(account: Account, request: ChooseArguments): Binding | Promise<Binding> {
    const choice = super.choose(...request);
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
    const serve = (waiting: Waiting): true | 'dropped' => {
      if (rejectIfExpired(waiting)) return 'dropped';
      try {
        this.#requireTime(account, waiting);
        waiting.resolve(this.#enter(account, waiting.asked));
        return true;
      } catch (failure) {
        waiting.reject(failure);
        return 'dropped';
      }
    };
    while (account.taken < sessions && account.waiting.take(serve));
    if (account.waiting.size > 0 || account.sweep === undefined) return;
    this.#queues--;
    clearInterval(account.sweep);
    account.sweep = undefined;
  }

  /** @throws Failure BUSY */
  #requireTime({ late }: Account, { asked, queuedAt }: Waiting): void {
    const [subject, version, context, except, only, operation] = asked;
    const now = performance.now();
    const needMs = this.leastMs(
      { subject, version, context, except, only, operation },
      context.deadline - queuedAt,
      now,
    );
    const queued = { queuedAt, deadline: context.deadline };
    if (!late.isTooLate(queued, needMs, now)) return;
    late.noteRefusal(queued, needMs, now);
    throw new Failure(
      'BUSY',
      "so much work waits for the sessions of this key's tenant that the deadline cannot be met",
      {
        because: 'tenant-quota',
      },
    );
  }

  #sweep(account: Account): void {
    account.waiting.sweep(rejectIfExpired);
    this.#admit(account, account.limits.sessions);
  }
}

function rejectIfExpired({ asked: [, , { signal, deadline }], reject }: Waiting): boolean {
  if (signal?.aborted === true) reject(new Failure('CANCELLED', 'the caller went away'));
  else if (deadline <= performance.now())
    reject(
      new Failure('DEADLINE_EXCEEDED', "the deadline passed while waiting for a session of the key's tenant"),
    );
  else return false;
  return true;
}
