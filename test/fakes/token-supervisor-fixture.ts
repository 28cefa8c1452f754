import {
  AdapterError,
  type TokenAdapter,
  type TokenConfig,
  type TokenInfo,
  type TokenState,
} from '../../hsm-adapters/adapter.ts';
import { WorkerFrame } from '../../hsm-adapters/protocol/worker-frames.ts';
import type { LoginLedger } from '../../hsm-adapters/supervisor/login-ledger.ts';
import { createTokenAdapter } from '../../hsm-adapters/supervisor/token-supervisor.ts';
import { FAKE_CONFIG, FAKE_INFO, FakeLedger, FakeTimers, FakeWorker } from './fake-token-worker.ts';
import { rejectionOf } from './rejection.ts';

/** What `sign` has signed. */
export const DATA: Buffer = Buffer.from('sign this');

/** A supervised token, and everything around it in the hands of the test. */
interface SupervisedToken {
  readonly token: TokenAdapter;
  readonly worker: FakeWorker;
  readonly timers: FakeTimers;
  readonly ledger: FakeLedger;
  readonly states: TokenState[];
  readonly log: string[];
}

/** The token that a broker has, before its worker has said anything. */
export function openToken(
  options: {
    config?: Partial<TokenConfig>;
    ledger?: FakeLedger;
    /** Asked in place of the fake one. */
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

/** Its worker finds the token, and the ledger has been asked about it. */
export async function find({ worker }: SupervisedToken, info: Partial<TokenInfo> = {}): Promise<void> {
  worker.say(WorkerFrame.Found, 0, { ...FAKE_INFO, ...info });
  await answered();
}

/** Until what the ledger was asked is answered and acted on. */
export const answered = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Its worker finds the token and is logged in. Fails the test when that does not bring it into service. */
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

/** A signature of `DATA`, wanted within half a second unless told otherwise. */
export const sign = (
  { token, timers }: SupervisedToken,
  options: { ms?: number; signal?: AbortSignal } = {},
) =>
  token.sign(
    { object: 7, algorithm: 'ES256', data: DATA },
    { deadline: timers.now() + (options.ms ?? 500), signal: options.signal },
  );

/** What a promise fails with, which must be an AdapterError. */
export const failureOf = (promise: Promise<unknown>): Promise<AdapterError> =>
  rejectionOf(promise, AdapterError);

/** What a worker says of work that failed, or of its own end. */
export const failure = (reason: string, performed = 'no') => ({ reason, performed, message: 'because' });
