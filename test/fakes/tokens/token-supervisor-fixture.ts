import {
  AdapterError,
  type TokenAdapter,
  type TokenConfig,
  type TokenInfo,
  type TokenState,
} from '../../../hsm-adapters/adapter.ts';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { LoginLedger } from '../../../hsm-adapters/supervisor/login-ledger.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { rejectionOf } from '../runner/rejection.ts';
import { FAKE_CONFIG, FAKE_INFO, FakeLedger, FakeTimers, FakeWorker } from './fake-token-worker.ts';

/** The data that `sign` signs. */
export const DATA: Buffer = Buffer.from('sign this');

/** A supervised token and the fakes around it. */
interface SupervisedToken {
  readonly token: TokenAdapter;
  readonly worker: FakeWorker;
  readonly timers: FakeTimers;
  readonly ledger: FakeLedger;
  readonly states: TokenState[];
  readonly log: string[];
}

/** Opens a token whose worker has not reported yet. */
export function openToken(
  options: {
    config?: Partial<TokenConfig>;
    ledger?: FakeLedger;
    /** Replaces the fake ledger. */
    stored?: LoginLedger;
    isDrained?: boolean;
  } = {},
): SupervisedToken {
  const timers = new FakeTimers();
  const ledger = options.ledger ?? new FakeLedger();
  const log: string[] = [];
  let worker: FakeWorker | undefined;
  const token = createTokenAdapter({
    config: { ...FAKE_CONFIG, ...options.config },
    ledger: options.stored ?? ledger,
    isDrained: options.isDrained,
    root: '/srv/lastmile',
    log: (line) => log.push(line),
    timers,
    startWorker: (spec, handlers) => {
      worker = new FakeWorker(spec, handlers);
      return worker;
    },
  });
  if (worker === undefined) throw new Error('no worker was started');
  const states: TokenState[] = [token.state];
  token.watch(({ state }) => states.push(state));
  return { token, worker, timers, ledger, states, log };
}

/** Has the worker report the token, and waits for the ledger lookup. */
export async function find({ worker }: SupervisedToken, info: Partial<TokenInfo> = {}): Promise<void> {
  worker.say(WorkerFrame.Found, 0, { ...FAKE_INFO, ...info });
  await answered();
}

/** Waits until pending ledger calls have been handled. */
export const answered = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Has the worker find the token and log in. Throws if the token does not become ready. */
export async function serve(
  supervised: SupervisedToken,
  info: Partial<TokenInfo> = {},
): Promise<SupervisedToken> {
  await find(supervised, info);
  supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'accepted' });
  if (supervised.token.state !== 'ready')
    throw new Error(`the token is ${supervised.token.state}, not ready`);
  return supervised;
}

/** Signs `DATA`. The default deadline is 500 ms. */
export const sign = (
  { token, timers }: SupervisedToken,
  options: { ms?: number; signal?: AbortSignal } = {},
) =>
  token.sign(
    { object: 7, algorithm: 'ES256', data: DATA },
    { deadline: timers.now() + (options.ms ?? 500), signal: options.signal },
  );

/** Returns the AdapterError that a promise rejects with. */
export const failureOf = (promise: Promise<unknown>): Promise<AdapterError> =>
  rejectionOf(promise, AdapterError);

/** A worker's report of a failed operation or of its own exit. */
export const failure = (reason: string, performed = 'no') => ({ reason, performed, message: 'because' });
