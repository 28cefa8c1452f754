/** Lets the old broker record the new broker's logins and self-tests, which happen before it holds the lock. */

import type { LoginLedger } from '../../../hsm-adapters/supervisor/login-ledger.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import type { EncryptionStore } from '../../state/tables/encryption-rows.ts';
import type { Peer } from './link.ts';
import type { PeerMessages } from './messages.ts';

export interface Writer {
  readonly audit: Pick<Sequencer, 'append'> & { readonly reader: Pick<Sequencer['reader'], 'query'> };
  readonly encryptions: EncryptionStore;
  ledgerOf(token: string): LoginLedger;
}

type Call = PeerMessages['call'];

/** `method` is `audit.NAME`, `reader.NAME`, `encryptions.NAME`, or `ledger.NAME.TOKEN`. */
async function perform(writer: Writer, { method, parameters }: Call): Promise<unknown> {
  const [part = '', name = '', ...token] = method.split('.');
  const { audit, encryptions } = writer;
  const target =
    part === 'ledger' ? writer.ledgerOf(token.join('.')) : { audit, reader: audit.reader, encryptions }[part];
  const run: unknown = target && Reflect.get(target, name);
  if (typeof run !== 'function') throw new Error(`the broker that serves does not know ${method}`);
  return await Reflect.apply(run, target, parameters);
}

/** Runs in the old broker. Returns a function that waits until all calls received so far are answered. */
export function serveRelayedCalls(peer: Peer, writer: Writer, onCall: () => void): () => Promise<void> {
  const answers = new SerialWork();
  peer.on('call', (call) => {
    onCall();
    const answer = perform(writer, call).then(
      (value) => peer.send('answer', { id: call.id, value }),
      (error: unknown) => peer.send('answer', { id: call.id, error: messageOf(error) }),
    );
    void answers.enqueue(() => answer);
  });
  return () => answers.settled();
}

/** The new broker's proxy for the audit log, the encryption counters and the login ledgers. */
export class Relay {
  readonly audit: Writer['audit'];
  readonly encryptions: EncryptionStore;
  readonly #unanswered = new Map<number, Call & PromiseWithResolvers<unknown>>();
  #peer: Peer | undefined;
  #own: Writer | undefined;
  #lastId = 0;

  /** @param onAttempt called after the old broker has recorded a login attempt, just before the PIN is sent */
  constructor(peer: Peer, onAttempt: () => void) {
    this.#peer = peer;
    peer.on('answer', ({ id, value, error }) => {
      const call = this.#unanswered.get(id);
      this.#unanswered.delete(id);
      if (call?.method.startsWith('ledger.recordAttempt.') && typeof value === 'number') onAttempt();
      if (error === undefined) call?.resolve(value);
      else call?.reject(new Error(error));
    });
    this.audit = { append: this.#method('audit.append'), reader: { query: this.#method('reader.query') } };
    this.encryptions = {
      reserve: this.#method('encryptions.reserve'),
      reserved: this.#method('encryptions.reserved'),
    };
  }

  /** @param own the ledger on this broker's store, which is a read-only copy until the handover */
  ledger(token: string, own: LoginLedger): LoginLedger {
    const relayed = <T>(name: keyof LoginLedger) => this.#method<T>(`ledger.${name}.${token}`);
    // These methods are synchronous. The next `recordAttempt` awaits their writes, and fails if any of them failed.
    const remembered: Promise<unknown>[] = [];
    const remember =
      (name: 'rememberSerial' | 'rememberDevice') =>
      (...parameters: unknown[]): void => {
        if (this.#own !== undefined) Reflect.apply(own[name], own, parameters);
        else remembered.push(relayed(name)(...parameters).catch((error: unknown) => error));
      };
    return {
      ...own,
      rememberSerial: remember('rememberSerial'),
      rememberDevice: remember('rememberDevice'),
      recordAttempt: async (...parameters) => {
        const failure = (await Promise.all(remembered.splice(0))).find((result) => result instanceof Error);
        if (failure !== undefined) throw failure;
        return relayed<number>('recordAttempt')(...parameters);
      },
      recordOutcome: relayed('recordOutcome'),
      recordNoOutcome: relayed('recordNoOutcome'),
      lookup: relayed('lookup'),
      recordFinding: relayed('recordFinding'),
      finding: relayed('finding'),
    };
  }

  /** Queues further calls, because the old broker is about to release the lock. */
  pause(): void {
    this.#peer = undefined;
  }

  /** Switches to local writes once the lock is held. Performs the queued calls and any that were left unanswered. */
  writeWith(own: Writer): void {
    this.#own = own;
    for (const call of this.#unanswered.values()) call.resolve(perform(own, call));
    this.#unanswered.clear();
  }

  #method<T>(method: string): (...parameters: unknown[]) => Promise<T> {
    return (...parameters) => {
      const call = { id: ++this.#lastId, method, parameters };
      if (this.#own !== undefined) return perform(this.#own, call) as Promise<T>;
      const answer = Promise.withResolvers<unknown>();
      this.#unanswered.set(call.id, { ...call, ...answer });
      this.#peer?.send('call', call);
      return answer.promise as Promise<T>;
    };
  }
}
