/** Runs the token worker process, which loads one module, logs in once and serves the broker's requests. */

import crypto from 'node:crypto';
import fs from 'node:fs';
import { AdapterError, type TokenInfo, type UsageApi } from '../../adapter.ts';
import {
  connectToParent,
  dropPermissions,
  dropPrivileges,
  readChildArguments,
  startLifeline,
} from '../../processes/child-side.ts';
import { FrameError, TIMED } from '../../processes/frame-channel.ts';
import type { Profile } from '../../profiles/profile.ts';
import { findProfile, PROFILE_NAMES } from '../../profiles/profiles.ts';
import { mayMeanQuota } from '../../profiles/return-codes.ts';
import {
  type CounterQuery,
  type TokenCounters,
  type WorkerFailure,
  WorkerFrame,
  type WorkerStart,
} from '../../protocol/worker-frames.ts';
import { ckrName, ckrReason } from '../cryptoki/ckr.ts';
import { CkrError, type Cryptoki, type SessionHandle, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { repeatReadSync, shouldRepeat } from '../cryptoki/repeat.ts';
import { Turns } from '../cryptoki/turns.ts';
import { Administration } from '../objects/administration.ts';
import { modeOf } from '../objects/fips-mode.ts';
import { TokenObjects } from '../objects/token-objects.ts';
import { Connection, isSessionEnded } from '../sessions/connection.ts';
import { type LoginResult, Pin } from '../sessions/login.ts';
import { type PinChange, preparePinChange } from '../sessions/pin-change.ts';
import type { SessionPool } from '../sessions/session-pool.ts';
import { describeToken, type FoundToken, pinFlags, requiresLogin } from '../sessions/token.ts';
import {
  asyncCalls,
  endSessionLogins,
  loadToken,
  logInToToken,
  openForUse,
  openPool,
} from '../sessions/token-access.ts';
import type { WorkerSession } from '../sessions/worker-session.ts';
import { KeyLookups } from './key-lookups.ts';
import { moduleConfigProblem } from './nethsm-config.ts';
import { NetHsmCounters } from './nethsm-counters.ts';
import { RequestDispatcher } from './request-dispatcher.ts';
import {
  type AdministrationParts,
  administer,
  decodeCount,
  decodeDecrypt,
  decodeEncrypt,
  decodeRandom,
  decodeSign,
  decodeStart,
  encodeJson,
} from './requests.ts';
import { Stopwatch } from './stopwatch.ts';
import { TokenRandom } from './token-random.ts';

/**
 * The broker never loads a module or reads a PIN. A worker knows no policy, opens no listener, and runs no vendor code
 * before it has dropped its user id and permissions. If it crashes or hangs, the broker replaces it.
 */

const MAX_QUEUED = 4096;
const EXPIRY_CHECK_MS = 25;
const LOAD_REPORT_MS = 500;
const DRAIN_CHECK_MS = 5;
const RESULTS_AT_ONCE = 8;
const RESULT_MS = 1;
/** What C_Login returns on a token that has no user. */
const NO_USER = ['CKR_USER_PIN_NOT_INITIALIZED', 'CKR_USER_TYPE_INVALID', 'CKR_FUNCTION_NOT_SUPPORTED'];

interface Loaded {
  readonly kind: 'found';
  readonly cryptoki: Cryptoki;
  readonly profile: Profile;
  readonly token: FoundToken;
  readonly info: TokenInfo;
  readonly pin: Pin | undefined;
  readonly change: PinChange | undefined;
}

interface Serving extends AdministrationParts {
  readonly kind: 'serving' | 'stopping';
  readonly cryptoki: Cryptoki;
  readonly pool: SessionPool<WorkerSession>;
  readonly slot: SlotHandle;
}

type State = { readonly kind: 'new' } | Loaded | Serving | { readonly kind: 'over' };

const child = readChildArguments();
await startLifeline();
let state: State = { kind: 'new' };
let isProbing = false;
let isPinRejected = false;
const stopwatch = new Stopwatch();
/** Counted frames have no id, so they keep the order of their requests. */
const counts = new Turns();
let apiCounters: NetHsmCounters | undefined;
const reportedRefusals = new Set<string>();
let expiryCheck: NodeJS.Timeout | undefined;

const channel = connectToParent({
  keepsNetwork: child.needsNetwork === true,
  frame: receive,
  closed: () => {
    if (state.kind === 'found') state.pin?.forget();
    // exit() would block on, or crash in, a call that is still inside the module.
    if ('cryptoki' in state && state.cryptoki.callsInFlight > 0) process.kill(process.pid, 'SIGKILL');
  },
});

function receive(type: number, id: number, payload: Buffer): void {
  if (state.kind === 'serving' || state.kind === 'stopping') serve(state, type, id, payload);
  else if (state.kind === 'over') return;
  else if (type === WorkerFrame.Start && state.kind === 'new') begin(decodeStart(payload));
  else if (type === WorkerFrame.Login && state.kind === 'found') logIn(state);
  else if (type === WorkerFrame.Stop) exitWorker();
  else throw new FrameError(`frame of type ${type} in state ${state.kind}`);
}

function serve(serving: Serving, type: number, id: number, payload: Buffer): void {
  const { admission, pool } = serving;
  if (type & TIMED) stopwatch.expect(id);
  switch (type & ~TIMED) {
    case WorkerFrame.Sign:
      decodeSign(admission, id, payload, performance.now());
      break;
    case WorkerFrame.Encrypt:
      decodeEncrypt(admission, id, payload, performance.now());
      break;
    case WorkerFrame.Decrypt:
      decodeDecrypt(admission, id, payload, performance.now());
      break;
    case WorkerFrame.Random:
      decodeRandom(admission, id, payload, performance.now());
      break;
    case WorkerFrame.TokenInfo:
      serving.cryptoki.probeOffThread(serving.slot, (error) =>
        error === undefined ? channel.send(WorkerFrame.Done, id) : admission.fail(id, error, 'before'),
      );
      break;
    case WorkerFrame.Cancel:
      admission.cancel(id);
      break;
    case WorkerFrame.Administer:
      answerAdministration(serving, id, payload);
      break;
    case WorkerFrame.Count:
      answerCount(serving, payload);
      break;
    case WorkerFrame.Stop:
      stop(serving);
      break;
    case WorkerFrame.Exit:
      exitWorker();
      break;
    default:
      throw new FrameError(`frame of type ${type}`);
  }
  if (expiryCheck === undefined && pool.queued > 0)
    expiryCheck = setTimeout(checkExpiry, EXPIRY_CHECK_MS, pool);
}

function checkExpiry(pool: SessionPool<WorkerSession>): void {
  pool.refuseExpired();
  expiryCheck = pool.queued > 0 ? setTimeout(checkExpiry, EXPIRY_CHECK_MS, pool) : undefined;
}

function begin(start: WorkerStart): void {
  try {
    const profile = findProfile(start.profile, start.overrides, start.role);
    if (profile === undefined) {
      const message = `unknown profile \`${start.profile}\`; available profiles: ${PROFILE_NAMES.join(', ')}`;
      throw new AdapterError('INVARIANT_BROKEN', message, { performed: 'no' });
    }
    // Read the PIN before dropping privileges, so that the worker's user needs no access to the PIN file.
    const pin = start.pin === 'none' ? undefined : Pin.read(start.pin);
    const change = pin && start.change && preparePinChange(pin, start.change);
    const moduleSha256 = crypto.createHash('sha256').update(fs.readFileSync(start.module)).digest('hex');
    dropPrivileges(child.user);
    apiCounters = pin && start.usageApi && openApiCounters(start.usageApi, pin);
    dropPermissions(['fs', 'child', 'worker', 'addon', 'wasi']);
    const { cryptoki, token } = loadToken(start.module, profile, start);
    // Such a token would hide its private keys, which would then look lost.
    if (pin === undefined && requiresLogin(token)) {
      const message = 'the token requires a login, but lastmile.yaml has `login: none` instead of a `pin`';
      throw new AdapterError('TOKEN_LOGIN_BLOCKED', message, { performed: 'no' });
    }
    const mode = modeOf(cryptoki, token.slot, profile);
    const info = describeToken(cryptoki, token, profile, { sessions: start.sessions, moduleSha256, mode });
    state = { kind: 'found', cryptoki, profile, token, info, pin, change };
    channel.send(WorkerFrame.Found, 0, encodeJson(info));
  } catch (error) {
    gone(failureOf(error));
  }
}

/** Sends nothing yet: counters are read only while serving, and so after the device has accepted the PIN. */
function openApiCounters(api: UsageApi, pin: Pin): NetHsmCounters {
  const counters = new NetHsmCounters(api, pin.copy());
  const problem = moduleConfigProblem(api);
  if (problem !== undefined) counters.stop(problem);
  return counters;
}

function logIn({ cryptoki, profile, token, info, pin, change }: Loaded): void {
  let anchor: SessionHandle | undefined;
  try {
    anchor = openForUse(cryptoki, token.slot, profile);
    const result = logInToToken(cryptoki, token.slot, profile, anchor, pin, sessionLoginFailed);
    channel.send(WorkerFrame.LoggedIn, 0, encodeJson(withLoginHint(result, token)));
    if (result.outcome !== 'accepted') {
      exitWorker();
      return;
    }
    const pool = openPool(cryptoki, token.slot, profile, {
      sessions: info.sessions,
      maxQueued: MAX_QUEUED,
      now: () => performance.now(),
      closeFailed: (error) => {
        if (!isSessionEnded(error)) process.stderr.write(`a session was not closed: ${messageOf(error)}\n`);
      },
      shrunk: reportRefusedSession,
    });
    const calls = asyncCalls(cryptoki, token, profile);
    const objects = new TokenObjects({ cryptoki, calls, slot: token.slot }, profile, pool);
    const connection = new Connection({
      cryptoki: calls,
      anchor,
      openAnchor: () => objects.openSession(),
      discardIdle: () => pool.discardIdle(),
    });
    const admission = new RequestDispatcher({
      connection,
      cryptoki,
      pool,
      profile,
      replies: {
        granted: (id) => stopwatch.start(id),
        done: (id, ...parts) => {
          const moments = stopwatch.stop(id);
          const type = moments === undefined ? WorkerFrame.Done : WorkerFrame.Done | TIMED;
          if (moments !== undefined) parts = [moments, ...parts];
          // With a backlog, batch results. Sending each at once costs a write and a broker wake-up, and is no faster.
          if (pool.queued >= pool.lent) channel.sendWithin(RESULT_MS, type, id, ...parts);
          else channel.send(type, id, ...parts);
          // Without this flush, the results of inline calls would wait until every received request had run.
          if (channel.unsentFrames >= RESULTS_AT_ONCE) channel.flush();
        },
        failed: (id, failure) => {
          stopwatch.stop(id);
          channel.send(WorkerFrame.Failed, id, encodeJson(failure));
        },
      },
      healthListener: {
        gone,
        suspect: () => suspect(cryptoki, token, profile),
      },
      random: new TokenRandom(cryptoki),
    });
    const administration = new Administration(objects);
    const inspect = async () => ({ ...info, ...pinFlags(await calls.tokenFlags()) });
    const changePin = change && (() => change(cryptoki, token.slot));
    state = {
      kind: 'serving',
      cryptoki,
      admission,
      administration,
      pool,
      calls,
      connection,
      lookups: new KeyLookups(objects, admission, connection),
      changes: new Turns(),
      slot: token.slot,
      inspect,
      changePin,
    };
    reportLoad(pool);
  } catch (error) {
    pin?.forget();
    const failure = failureOf(error);
    // Without a session, C_Login was never called.
    if (anchor === undefined)
      channel.send(WorkerFrame.LoggedIn, 0, encodeJson({ outcome: 'deferred', why: failure.message }));
    gone(anchor === undefined ? { ...failure, reason: 'TOKEN_UNREACHABLE' } : failure);
  }
}

function withLoginHint(result: LoginResult, token: FoundToken): LoginResult {
  if (requiresLogin(token)) return result;
  if (!NO_USER.includes(result.ckr ?? '')) return result;
  return {
    ...result,
    outcome: 'rejected',
    why: 'the token needs no login, so replace `pin` with `login: none`',
  };
}

/** Logs each error once, because a pool that is too large for its token shrinks every few seconds. */
function reportRefusedSession(error: unknown): void {
  const message = messageOf(error);
  if (reportedRefusals.has(message)) return;
  reportedRefusals.add(message);
  process.stderr.write(`the token refused another session, so the pool shrinks for now: ${message}\n`);
}

function answerAdministration(serving: Serving, id: number, payload: Buffer): void {
  administer(payload, serving).then(
    (result) => channel.send(WorkerFrame.DoneJson, id, encodeJson(result ?? null)),
    (error: unknown) => channel.send(WorkerFrame.Failed, id, encodeJson(failureOf(error))),
  );
}

function answerCount(serving: Serving, payload: Buffer): void {
  const query = decodeCount(payload);
  void counts.run(async () => {
    const counters = query === undefined ? { counters: {} } : await readCounters(serving, query);
    channel.send(
      WorkerFrame.Counted,
      0,
      encodeJson({ calls: serving.admission.counters.report(), ...counters }),
    );
  });
}

async function readCounters(serving: Serving, query: CounterQuery): Promise<TokenCounters> {
  const { source, ckaIds } = query;
  if (source === 'api') return (await apiCounters?.read(ckaIds)) ?? { counters: {} };
  const { admission, calls, lookups } = serving;
  return await admission.counters.readFromToken(calls, (read) => lookups.inSession(read), source, query);
}

/** Exits if the token does not respond. Otherwise the supervisor's `FaultCheck` finds the cause of the failure. */
function suspect(cryptoki: Cryptoki, token: FoundToken, profile: Profile): void {
  const lost = (error: unknown): void => {
    const failure = failureOf(error);
    const reason = profile.refinements[failure.ckr ?? ''] ?? failure.reason;
    // A quota may cover this call too. `FaultCheck` replaces the worker if the refusals outlast its window.
    if (mayMeanQuota({ ckr: failure.ckr, reason }, profile.lostDeviceCodes)) return;
    gone({ ...failure, reason: 'TOKEN_UNREACHABLE' });
  };
  if (!cryptoki.isRemote) {
    try {
      repeatReadSync(() => cryptoki.tokenInfo(token.slot));
    } catch (error) {
      lost(error);
    }
  } else if (!isProbing) {
    // The pool has one spare thread.
    isProbing = true;
    const probe = (attempts: number): void =>
      cryptoki.probeOffThread(token.slot, (error) => {
        isProbing = shouldRepeat(error, attempts);
        if (isProbing) probe(attempts + 1);
        else if (error !== undefined) lost(error);
      });
    probe(1);
  }
}

/** Reports a rejected PIN at once, before any other reason to exit can take its place. */
function sessionLoginFailed(error: AdapterError): void {
  if (isPinRejected) return;
  apiCounters?.stop(error.message);
  if (error.reason === 'TOKEN_LOGIN_BLOCKED') {
    isPinRejected = true;
    if ('cryptoki' in state) endSessionLogins(state.cryptoki);
    channel.send(WorkerFrame.Gone, 0, encodeJson(failureOf(error)));
    channel.flush();
    return;
  }
  // The caller may still be using the module.
  queueMicrotask(() => gone(failureOf(error)));
}

function gone(failure: WorkerFailure): void {
  if (state.kind === 'over' || isPinRejected) return;
  channel.send(WorkerFrame.Gone, 0, encodeJson(failure));
  exitWorker();
}

/** Refuses queued requests, waits for running ones, then finalises the module and exits. */
function stop(serving: Serving): void {
  if (serving.kind === 'stopping') return;
  state = { ...serving, kind: 'stopping' };
  serving.pool.close();
  const drained = setInterval(() => {
    if (serving.cryptoki.callsInFlight > 0) return;
    clearInterval(drained);
    exitWorker();
  }, DRAIN_CHECK_MS);
}

/** Flushes pending frames and exits. The broker kills a worker that fails to exit. */
function exitWorker(): void {
  // Wait to be killed. If the broker wrote to a closed pipe, it would discard the unread rejection.
  if (isPinRejected) return;
  const cryptoki = 'cryptoki' in state ? state.cryptoki : undefined;
  if (state.kind === 'found') state.pin?.forget();
  if (cryptoki !== undefined) endSessionLogins(cryptoki);
  state = { kind: 'over' };
  channel.flush();
  const exit = () => {
    if (channel.pendingBytes > 0 && !channel.isClosed) {
      setTimeout(exit, 1);
      return;
    }
    if (cryptoki !== undefined) {
      // Some modules crash at exit unless they are finalised, but C_Finalize crashes if a call is in flight.
      if (cryptoki.callsInFlight > 0) {
        process.kill(process.pid, 'SIGKILL');
        return;
      }
      try {
        cryptoki.finalize();
      } catch (error) {
        process.stderr.write(`the module was not finalised: ${messageOf(error)}\n`);
      }
    }
    process.exit(0);
  };
  exit();
}

function reportLoad(pool: SessionPool<WorkerSession>): void {
  const numbers = Buffer.alloc(12);
  let last = '';
  setInterval(() => {
    const now = `${pool.open} ${pool.lent} ${pool.queued}`;
    if (now === last || state.kind !== 'serving') return;
    last = now;
    numbers.writeUInt32BE(pool.open, 0);
    numbers.writeUInt32BE(pool.lent, 4);
    numbers.writeUInt32BE(pool.queued, 8);
    channel.send(WorkerFrame.Load, 0, numbers);
  }, LOAD_REPORT_MS).unref();
}

function failureOf(error: unknown): WorkerFailure {
  if (error instanceof AdapterError) {
    return {
      reason: error.reason,
      performed: error.performed,
      message: error.message,
      ckr: error.ckr,
      ...(error.isIdTaken && { isIdTaken: true }),
    };
  }
  if (error instanceof CkrError) {
    return {
      reason: ckrReason(error.ckr),
      performed: 'unknown',
      message: error.message,
      ckr: ckrName(error.ckr),
    };
  }
  // The token was never reached, for example because the module did not load. A new worker may succeed.
  return { reason: 'TOKEN_UNREACHABLE', performed: 'no', message: messageOf(error) };
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : 'not an error';
}
