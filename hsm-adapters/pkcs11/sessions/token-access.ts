/** Loads a module, finds the token and opens sessions on it. */

import { AdapterError } from '../../adapter.ts';
import type { Profile } from '../../profiles/profile.ts';
import { ckr } from '../cryptoki/ckr.ts';
import { CkrError, Cryptoki, type SessionHandle, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { type PoolOptions, SessionPool, type SessionSource } from './session-pool.ts';
import { type FoundToken, findToken, type TokenChoice } from './token.ts';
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

export function openForUse(cryptoki: Cryptoki, slot: SlotHandle, profile: Profile): SessionHandle {
  return cryptoki.openSession(slot, accessForUse(profile));
}

const accessForUse = ({ sessions }: Profile) => (sessions.readOnly ? 'read-only' : 'read-write');

/** Some tokens require a read-write session even for session objects. */
export function openForObjects(cryptoki: Cryptoki, slot: SlotHandle): SessionHandle {
  return cryptoki.openSession(slot, 'read-write');
}

const SESSION_COUNT = ckr('CKR_SESSION_COUNT');

export function openPool(
  cryptoki: Cryptoki,
  slot: SlotHandle,
  profile: Profile,
  options: PoolOptions,
): SessionPool<WorkerSession> {
  const offThread: SessionSource<WorkerSession>['offThread'] = {
    open: (opened, failed) =>
      cryptoki.openSessionOffThread(slot, accessForUse(profile), (error, handle) =>
        error === undefined ? opened(new WorkerSession(handle)) : failed(error),
      ),
    close: ({ handle }, done) => cryptoki.closeSessionOffThread(handle, done),
  };
  return new SessionPool<WorkerSession>(
    {
      open: () => new WorkerSession(openForUse(cryptoki, slot, profile)),
      close: ({ handle }) => cryptoki.closeSession(handle),
      isLimit: (error) => error instanceof CkrError && error.ckr === SESSION_COUNT,
      offThread: cryptoki.isRemote ? offThread : undefined,
    },
    options,
  );
}
