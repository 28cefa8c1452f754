/** Loads a module, finds the token and opens sessions on it. */

import { AdapterError } from '../../adapter.ts';
import type { Profile } from '../../profiles/profile.ts';
import { AsyncCryptoki } from '../cryptoki/async-cryptoki.ts';
import { ckr, ckrReason } from '../cryptoki/ckr.ts';
import {
  type Access,
  CkrError,
  Cryptoki,
  type SessionHandle,
  type SlotHandle,
} from '../cryptoki/cryptoki.ts';
import { type LoginResult, login, type Pin } from './login.ts';
import { type PoolOptions, SessionPool, type SessionSource } from './session-pool.ts';
import { type FoundToken, findToken, isPresent, type TokenChoice } from './token.ts';
import { WorkerSession } from './worker-session.ts';

/** Workers and `doctor` share this path, so that `doctor` sees the same behaviour as a worker. */
export function loadToken(
  module: string,
  profile: Profile,
  choice: TokenChoice,
): { readonly cryptoki: Cryptoki; readonly token: FoundToken } {
  const cryptoki = Cryptoki.load(module, profile);
  cryptoki.initialize(libraryParameters(profile));
  return { cryptoki, token: findToken(cryptoki, choice) };
}

function libraryParameters({ name, libraryParameters: variable }: Profile): string | undefined {
  if (variable === undefined) return undefined;
  const value = process.env[variable];
  if (value !== undefined && value !== '') return value;
  throw new AdapterError(
    'TOKEN_UNREACHABLE',
    `profile \`${name}\` needs \`${variable}\` in the environment`,
    { performed: 'no' },
  );
}

/** Logs a new session in, for modules with `loginPerSession`. */
const sessionLogins = new WeakMap<Cryptoki, (session: SessionHandle) => void>();

/**
 * Tries the PIN once on `session`. With `loginPerSession`, keeps an accepted PIN and logs in every session that is
 * opened later. Those logins are synchronous, so the first to fail is the last: it drops the PIN and calls `lost`.
 * Only a device that is full, and so has not checked the PIN, refuses just that session. Without a PIN, does nothing.
 */
export function logInToToken(
  cryptoki: Cryptoki,
  slot: SlotHandle,
  profile: Profile,
  session: SessionHandle,
  pin: Pin | undefined,
  lost?: (error: AdapterError) => void,
): LoginResult {
  if (pin === undefined) return { outcome: 'accepted' };
  const kept = profile.loginPerSession ? pin.copy() : undefined;
  const result = login(cryptoki, session, pin, profile.userType);
  if (result.outcome !== 'accepted') kept?.forget();
  else if (kept !== undefined) {
    let failure: AdapterError | undefined;
    sessionLogins.set(cryptoki, (next) => {
      if (failure === undefined) {
        const { outcome, ckr } = loginUnlessFull(cryptoki, profile, next, kept.copy());
        if (outcome === 'accepted') return;
        kept.forget();
        // `refinements` do not apply: a rate-limited NetHSM looks present, and returns its code for a wrong PIN.
        const reason = outcome === 'rejected' ? 'TOKEN_LOGIN_BLOCKED' : 'TOKEN_UNREACHABLE';
        const error = new AdapterError(
          reason,
          'a new session cannot log in: the device is unavailable, or its PIN has changed',
          {
            performed: 'no',
            ckr,
          },
        );
        failure = new AdapterError('TOKEN_UNREACHABLE', `${error.message} (${ckr})`, { performed: 'no' });
        lost?.(error);
      }
      throw failure;
    });
  }
  if (result.outcome !== 'error') return result;
  const meaning = profile.refinements[result.ckr ?? ''];
  if (meaning === 'TOKEN_UNREACHABLE' || !isPresent(cryptoki, slot))
    return { ...result, outcome: 'deferred' };
  if (meaning !== 'TOKEN_LOGIN_BLOCKED') return result;
  const otherwise = profile.login.modelWithoutLockout ? ', or the device cannot check it now' : '';
  return { ...result, outcome: 'rejected', why: `the PIN is wrong${otherwise}` };
}

/** Refuses new sessions that need a login, because an exiting worker cannot report a rejection. */
export function endSessionLogins(cryptoki: Cryptoki): void {
  if (!sessionLogins.has(cryptoki)) return;
  sessionLogins.set(cryptoki, () => {
    throw new AdapterError('TOKEN_UNREACHABLE', 'the worker is exiting', { performed: 'no' });
  });
}

/** Closes the session and throws if the device has no capacity for another login. */
function loginUnlessFull(
  cryptoki: Cryptoki,
  profile: Profile,
  session: SessionHandle,
  pin: Pin,
): LoginResult {
  const result = login(cryptoki, session, pin, profile.userType);
  if (result.outcome !== 'deferred' || result.ckr === undefined) return result;
  const code = ckr(result.ckr);
  if (ckrReason(code) !== 'SESSION_LIMIT') return result;
  cryptoki.closeSession(session);
  throw new CkrError(code, 'C_Login');
}

export function loggedIn(cryptoki: Cryptoki, session: SessionHandle): SessionHandle {
  sessionLogins.get(cryptoki)?.(session);
  return session;
}

export function openForUse(cryptoki: Cryptoki, slot: SlotHandle, profile: Profile): SessionHandle {
  return loggedIn(cryptoki, cryptoki.openSession(slot, accessForUse(profile)));
}

export const accessForUse = ({ sessions }: Profile): Access =>
  sessions.readOnly ? 'read-only' : 'read-write';

/** Some tokens require a read-write session even for session objects. */
export function openForObjects(cryptoki: Cryptoki, slot: SlotHandle): SessionHandle {
  return loggedIn(cryptoki, cryptoki.openSession(slot, 'read-write'));
}

export function openPool(
  cryptoki: Cryptoki,
  slot: SlotHandle,
  profile: Profile,
  options: PoolOptions,
): SessionPool<WorkerSession> {
  const offThread: SessionSource<WorkerSession>['offThread'] = {
    open: (opened, failed) =>
      cryptoki.openSessionOffThread(slot, accessForUse(profile), (error, handle) => {
        try {
          if (error !== undefined) throw error;
          loggedIn(cryptoki, handle);
        } catch (cause) {
          failed(cause);
          return;
        }
        opened(new WorkerSession(handle));
      }),
    close: ({ handle }, done) => cryptoki.closeSessionOffThread(handle, done),
  };
  return new SessionPool<WorkerSession>(
    {
      open: () => new WorkerSession(openForUse(cryptoki, slot, profile)),
      close: ({ handle }) => cryptoki.closeSession(handle),
      // Not every module reports its limit as CKR_SESSION_COUNT. A lost login is an AdapterError.
      mayBeLimit: (error) => error instanceof CkrError,
      offThread: cryptoki.isRemote ? offThread : undefined,
    },
    options,
  );
}

/** Creation and search race in SoftHSM2, also behind a proxy or under another profile. */
export function asyncCalls(cryptoki: Cryptoki, { slot, raw }: FoundToken, profile: Profile): AsyncCryptoki {
  const writesAlone =
    /softhsm/i.test(raw.manufacturer) || !cryptoki.isRemote || profile.sessions.threads === 'serialised';
  return new AsyncCryptoki(cryptoki, slot, writesAlone);
}
