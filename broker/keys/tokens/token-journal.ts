/** Writes what becomes of the tokens to the log. */

import type { TokenAdapter, TokenState } from '../../../hsm-adapters/adapter.ts';
import type { LoginLedger } from '../../../hsm-adapters/supervisor/ledger.ts';
import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import type { Clock } from '../../audit/write/clock.ts';
import { LoginNotes, type NoteDetail } from './login-notes.ts';

interface TokenJournalOptions {
  readonly audit: Pick<AuditLog, 'append'>;
  readonly clock: Clock;
  /** An entry that could not be written. */
  readonly onFailure: (error: unknown) => void;
}

/** A token that comes and goes a hundred times a second is one entry a second, with the count. */
const QUIET_MS = 1000;
const MAX_TEXT = 256;
/** A ledger is put right by it from the log, so that it has to be whole: it has a path in it. */
const MAX_PIN_TEXT = 8192;
/** Entries that could not be written and are tried again. */
const MAX_UNWRITTEN = 1000;

/**
 * What becomes of the tokens, in the log: a change between ready, degraded, blocked and down, and attempts to log in.
 *
 * Nothing waits for these entries. A crash loses at most the last second's counts. After one, and after an older state was
 * put back, entries of logins and of what was cleared say where the ledger stood: those that cannot be written are kept, in
 * their order, and written when they can.
 */
export class TokenJournal {
  readonly #options: TokenJournalOptions;
  readonly #states = new Map<TokenAdapter, TokenState>();
  /** By operation and token: what is to be written when its second is over. */
  readonly #quiet = new Map<
    string,
    { pending: (() => void) | undefined; count: number; cancel: () => void }
  >();
  readonly #logins = new Map<string, LoginNotes>();
  readonly #unwritten: EntryDraft[] = [];
  #cancelRetry: (() => void) | undefined;
  #isClosed = false;

  constructor(options: TokenJournalOptions) {
    this.#options = options;
  }

  watch(token: TokenAdapter): void {
    const look = (): void => {
      const { state } = token;
      if (state === 'starting' || state === 'draining' || state === this.#states.get(token)) return;
      this.#states.set(token, state);
      const serves = state === 'ready' || state === 'degraded';
      this.#note('state', token.name, serves ? 'allow' : 'deny', {
        state,
        ...(token.info === undefined ? {} : { token: token.info.serial }),
        login: token.loginGeneration,
        ...(token.advice === undefined ? {} : { advice: cut(token.advice) }),
      });
    };
    token.watch(look);
    look();
  }

  /** The ledger, with an entry for each attempt. Its record comes first: that is what keeps a PIN from being tried twice. */
  ledger(inner: LoginLedger, name: string): LoginLedger {
    return {
      recordAttempt: async (tokenSerial, pinReference, isUncounted, flags) => {
        const attempt = await inner.recordAttempt(tokenSerial, pinReference, isUncounted, flags);
        if (typeof attempt === 'number') this.#loginsOf(name, tokenSerial, pinReference)?.attempted(attempt);
        return attempt;
      },
      recordOutcome: (tokenSerial, pinReference, outcome) => {
        const recording = inner.recordOutcome(tokenSerial, pinReference, outcome);
        // Whatever becomes of the record, and before the next attempt: entries are in the order of what happened.
        this.#loginsOf(name, tokenSerial, pinReference)?.ended(outcome);
        return recording;
      },
      recordNoOutcome: async (tokenSerial) => inner.recordNoOutcome?.(tokenSerial),
      lookup: (tokenSerial, pinReference) => inner.lookup(tokenSerial, pinReference),
      clear: async (tokenSerial) => {
        await inner.clear(tokenSerial);
        for (const [about, notes] of this.#logins) if (about.startsWith(`${tokenSerial} `)) notes.flush();
        this.#tell('login-cleared', 'allow', { name: cut(name), token: tokenSerial });
      },
      recordFinding: (tokenSerial, finding) => inner.recordFinding(tokenSerial, finding),
      finding: (tokenSerial) => inner.finding(tokenSerial),
      clearFinding: async (tokenSerial) => {
        await inner.clearFinding(tokenSerial);
        this.#tell('quarantine-cleared', 'allow', { name: cut(name), token: tokenSerial });
      },
      devices: (token) => inner.devices(token),
      rememberDevice: (token, device) => {
        inner.rememberDevice(token, device);
        const { serial, firmware, mode } = device;
        this.#tell('device', 'allow', { name: cut(name), token: serial, firmware, mode });
      },
      knownSerial: (token, label) => inner.knownSerial(token, label),
      rememberSerial: (token, label, tokenSerial) => {
        const before = inner.knownSerial(token, label);
        inner.rememberSerial(token, label, tokenSerial);
        this.#note('known', name, 'allow', {
          token: tokenSerial,
          label: cut(label),
          ...(before === undefined ? {} : { before }),
        });
      },
    };
  }

  /** Writes what waits. What the tokens do from now on, while the broker ends, is not told. */
  close(): void {
    for (const notes of this.#logins.values()) notes.close();
    this.#isClosed = true;
    this.#cancelRetry?.();
    for (const draft of this.#unwritten.splice(0)) this.#write(draft);
    for (const { pending, cancel } of this.#quiet.values()) {
      cancel();
      pending?.();
    }
    this.#quiet.clear();
  }

  #loginsOf(name: string, tokenSerial: string, pinReference: string): LoginNotes | undefined {
    if (this.#isClosed) return undefined;
    const about = `${tokenSerial} ${pinReference}`;
    let notes = this.#logins.get(about);
    if (notes === undefined) {
      const detail = { name: cut(name), token: tokenSerial, pin: cut(pinReference, MAX_PIN_TEXT) };
      notes = new LoginNotes(detail, {
        write: (operation, decision, said) => this.#tell(operation, decision, said),
        clock: this.#options.clock,
        quietMs: QUIET_MS,
      });
      this.#logins.set(about, notes);
    }
    return notes;
  }

  #note(operation: string, name: string, decision: EntryDraft['decision'], detail: NoteDetail): void {
    if (this.#isClosed) return;
    const subject = `${operation} ${name}`;
    const write = (changes: number): void =>
      this.#append(operation, decision, { name: cut(name), ...detail, ...(changes > 1 ? { changes } : {}) });
    const quiet = this.#quiet.get(subject);
    if (quiet === undefined) {
      this.#keepQuiet(subject);
      write(1);
      return;
    }
    quiet.count += 1;
    quiet.pending = () => write(quiet.count);
  }

  #keepQuiet(subject: string): void {
    const cancel = this.#options.clock.after(QUIET_MS, () => {
      const pending = this.#quiet.get(subject)?.pending;
      this.#quiet.delete(subject);
      if (pending === undefined) return;
      this.#keepQuiet(subject);
      pending();
    });
    this.#quiet.set(subject, { pending: undefined, count: 0, cancel });
  }

  #append(operation: string, decision: EntryDraft['decision'], detail: NoteDetail): void {
    this.#options.audit
      .append(draftOf(operation, decision, detail))
      .catch((error) => this.#options.onFailure(error));
  }

  /** Like `#append`, and tried again: what it says has to come into the log, behind what was said before it. */
  #tell(operation: string, decision: EntryDraft['decision'], detail: NoteDetail): void {
    if (this.#isClosed) return;
    const draft = draftOf(operation, decision, detail);
    if (this.#unwritten.length === 0) this.#write(draft);
    else this.#keep(draft);
  }

  #write(draft: EntryDraft): void {
    this.#options.audit.append(draft).catch((error) => {
      this.#options.onFailure(error);
      this.#keep(draft);
    });
  }

  #keep(draft: EntryDraft): void {
    this.#unwritten.push(draft);
    if (this.#unwritten.length > MAX_UNWRITTEN) this.#unwritten.shift();
    if (this.#isClosed) return;
    this.#cancelRetry ??= this.#options.clock.after(QUIET_MS, () => {
      this.#cancelRetry = undefined;
      for (const kept of this.#unwritten.splice(0)) this.#write(kept);
    });
  }
}

function draftOf(operation: string, decision: EntryDraft['decision'], detail: NoteDetail): EntryDraft {
  return { kind: 'token', subject: 'lastmile', operation, decision, performed: 'yes', detail };
}

function cut(text: string, max: number = MAX_TEXT): string {
  return text.length <= max ? text : `${text.slice(0, max - 1)}…`;
}
