/** Finds the configured token by serial or label and reads its information. */

import { AdapterError, type TokenInfo, type TokenMode } from '../../adapter.ts';
import { ALGORITHMS } from '../../algorithms.ts';
import type { Profile } from '../../profiles/profile.ts';
import { CKF } from '../cryptoki/constants.ts';
import type { Cryptoki, RawTokenInfo, SlotHandle } from '../cryptoki/cryptoki.ts';
import { CkrError } from '../cryptoki/cryptoki.ts';
import { mechanismType } from '../cryptoki/mechanisms.ts';
import { custodyOf } from './custody.ts';

/** Slot numbers are never used, because their order changes between initialisations and handles are reused. */
export interface TokenChoice {
  /** Set exactly one of `serial` and `label`. */
  readonly serial?: string | undefined;
  readonly label?: string | undefined;
  /** The serial pinned to the label. It breaks the tie if several tokens have the label. */
  readonly known?: string | undefined;
}

export interface FoundToken {
  readonly slot: SlotHandle;
  readonly raw: RawTokenInfo;
  /** Serials of other, unused tokens with the same label. */
  readonly namesakes: readonly string[];
}

type PresentToken = Pick<FoundToken, 'slot' | 'raw'>;

/** Sessions outside the pool: the anchor session and one for key administration. */
const RESERVED_SESSIONS = 2;
const CKF_TOKEN_PRESENT = 0x1;

/** Throws TOKEN_UNREACHABLE, listing the tokens found, if none matches or the match is ambiguous. */
export function findToken(cryptoki: Cryptoki, choice: TokenChoice): FoundToken {
  const asked = choice.serial === undefined ? `label "${choice.label}"` : `serial "${choice.serial}"`;
  if ((choice.serial === undefined) === (choice.label === undefined)) {
    throw unreachable('select a token by either serial or label');
  }
  const present: PresentToken[] = [];
  const silent: string[] = [];
  for (const slot of cryptoki.slots(true)) {
    try {
      const raw = cryptoki.tokenInfo(slot);
      if ((raw.flags & CKF.TOKEN_INITIALIZED) !== 0) present.push({ slot, raw });
    } catch (error) {
      // A failing slot must not hide the others. It is reported only if no token matches.
      if (!(error instanceof CkrError)) throw error;
      silent.push(error.message);
    }
  }
  const matches = present.filter(({ raw }) =>
    choice.serial === undefined ? raw.label === choice.label : raw.serial === choice.serial,
  );
  if (matches.length === 0) {
    const failing = silent.length === 0 ? '' : `; slots that failed: ${silent.join(', ')}`;
    const isRelabelled = present.some(({ raw }) => raw.serial === choice.known);
    const relabelled = isRelabelled
      ? `; the token with serial "${choice.known}" had this label and has been relabelled: select the correct token in lastmile.yaml`
      : '';
    throw unreachable(`no token with ${asked}; present: ${list(present) || 'none'}${relabelled}${failing}`);
  }
  const match = matches.length === 1 ? matches[0] : matches.find(({ raw }) => raw.serial === choice.known);
  if (match === undefined) {
    const way = choice.serial === undefined ? '; select one by `serial` in lastmile.yaml' : '';
    throw unreachable(`${matches.length} tokens with ${asked}: ${list(matches)}${way}`);
  }
  // A locked NetHSM is still listed, and reports no serial. That must not look like another device or a wrong PIN.
  if (!isPresent(cryptoki, match.slot))
    throw unreachable(`the token with ${asked} is not ready: it may be locked, busy or starting`);
  const namesakes = matches.filter((other) => other !== match).map(({ raw }) => raw.serial);
  return { ...match, namesakes };
}

/** True if the slot reports a token, and the token answers. */
export function isPresent(cryptoki: Cryptoki, slot: SlotHandle): boolean {
  try {
    cryptoki.tokenInfo(slot);
    return (cryptoki.slotFlags(slot) & CKF_TOKEN_PRESENT) !== 0;
  } catch (error) {
    if (!(error instanceof CkrError)) throw error;
    return false;
  }
}

export function requiresLogin({ raw }: FoundToken): boolean {
  return (raw.flags & CKF.LOGIN_REQUIRED) !== 0;
}

function list(tokens: readonly PresentToken[]): string {
  return tokens.map(({ raw }) => `label "${raw.label}" serial "${raw.serial}"`).join('; ');
}

function unreachable(message: string): AdapterError {
  return new AdapterError('TOKEN_UNREACHABLE', message, { performed: 'no' });
}

export function describeToken(
  cryptoki: Cryptoki,
  { slot, raw, namesakes }: FoundToken,
  profile: Profile,
  known: { readonly sessions: number; readonly moduleSha256: string; readonly mode: TokenMode },
): TokenInfo {
  const listed = cryptoki.mechanisms(slot);
  const granted = raw.maxSessions === 0 ? known.sessions : raw.maxSessions - RESERVED_SESSIONS;
  return {
    serial: raw.serial,
    label: raw.label,
    manufacturer: raw.manufacturer,
    model: raw.model,
    firmware: raw.firmware,
    hardware: raw.hardware,
    mode: known.mode,
    custody: custodyOf(cryptoki, slot, profile),
    ...pinFlags(raw.flags),
    sessions: Math.max(1, Math.min(known.sessions, granted)),
    algorithms: ALGORITHMS.filter(
      (name) => !profile.lacks.includes(name) && listed.has(mechanismType(name, profile)),
    ),
    moduleSha256: known.moduleSha256,
    namesakes,
  };
}

export function pinFlags(flags: number): Pick<TokenInfo, 'pinCountLow' | 'pinFinalTry' | 'pinLocked'> {
  const flag = (bit: number) => (flags & bit) !== 0;
  return {
    pinCountLow: flag(CKF.USER_PIN_COUNT_LOW),
    pinFinalTry: flag(CKF.USER_PIN_FINAL_TRY),
    pinLocked: flag(CKF.USER_PIN_LOCKED),
  };
}
