/** Gives the broker a stable token adapter whose worker can be replaced. */

import type {
  ObjectRef,
  TokenAdapter,
  TokenAdministration,
  TokenConfig,
} from '../../../../hsm-adapters/adapter.ts';
import { isLoggedIn } from '../../token-keys.ts';

export class TokenWorker {
  readonly adapter: TokenAdapter;
  config: TokenConfig;
  readonly refs = new Set<ObjectRef>();
  /** Administration calls in flight, plus open replica transports. */
  administering = 0;

  constructor(adapter: TokenAdapter, config: TokenConfig) {
    this.adapter = adapter;
    this.config = config;
  }
}

/**
 * A key has the same `ObjectRef` in both workers, so a swap changes neither `loginGeneration` nor any binding. Calls
 * for a reference or transport that only the previous worker has go there, so key administration can finish.
 */
export class ReplaceableToken implements TokenAdapter {
  readonly name: string;
  readonly administration: TokenAdministration = this.#administration();
  loginGeneration = 0;
  swaps = 0;
  isDrained: boolean;
  /** The worker from before the last swap, until it is stopped. */
  previous: TokenWorker | undefined;
  /** Runs before watchers learn of the current worker's state change or wrong result. May swap workers. */
  guard: ((finding?: string) => void) | undefined;
  #current: TokenWorker;
  /** Also kept in memory for the next worker, in case the ledger write failed. */
  #finding: string | undefined;
  #unwatch: () => void;
  readonly #watchers = new Set<() => void>();
  readonly #log: (line: string) => void;

  constructor(first: TokenWorker, isDrained: boolean, log: (line: string) => void) {
    this.name = first.config.name;
    this.isDrained = isDrained;
    this.#log = log;
    this.#current = first;
    this.#unwatch = this.#follow(first);
  }

  get current(): TokenWorker {
    return this.#current;
  }

  /** Makes `next` the current worker. If it is logged in, the caller must have self-tested its keys. */
  swap(next: TokenWorker): void {
    this.#unwatch();
    this.previous = isLoggedIn(next.adapter) ? this.#current : undefined;
    this.#current = next;
    this.swaps++;
    if (this.isDrained) next.adapter.drain();
    else next.adapter.undrain();
    if (this.#finding !== undefined) next.adapter.quarantine(this.#finding);
    this.#unwatch = this.#follow(next);
    this.#notify();
  }

  #follow(worker: TokenWorker): () => void {
    let login = worker.adapter.loginGeneration;
    return worker.adapter.watch(({ loginGeneration }) => {
      if (loginGeneration !== login) {
        login = loginGeneration;
        worker.refs.clear();
        this.loginGeneration++;
      }
      this.guard?.();
      if (worker === this.#current) this.#notify();
    });
  }

  #notify(): void {
    for (const watcher of [...this.#watchers]) {
      try {
        watcher();
      } catch (error) {
        this.#log(`a watcher failed: ${String(error)}`);
      }
    }
  }

  #holderOf(ref: ObjectRef): TokenWorker {
    return this.previous?.refs.has(ref) === true && !this.#current.refs.has(ref)
      ? this.previous
      : this.#current;
  }

  #administration(): TokenAdministration {
    const ask = async <T>(
      call: (of: TokenAdministration) => Promise<T>,
      worker = this.#current,
    ): Promise<T> => {
      worker.administering++;
      try {
        return await call(worker.adapter.administration);
      } finally {
        worker.administering--;
      }
    };
    // Each worker numbers its transports from 1, so map them to unique ids.
    const transports = new Map<number, { readonly worker: TokenWorker; readonly transport: number }>();
    let lastTransport = 0;
    const closing = <T>(id: number, call: (of: TokenAdministration, transport: number) => Promise<T>) => {
      const open = transports.get(id);
      if (transports.delete(id)) open!.worker.administering--;
      return ask((of) => call(of, open?.transport ?? 0), open?.worker);
    };
    return {
      bind: (ref, query, publicKey) => {
        this.#current.refs.add(ref);
        return ask((of) => of.bind(ref, query, publicKey));
      },
      release: (ref) => {
        for (const worker of [this.#current, this.previous])
          if (worker?.refs.delete(ref) === true) worker.adapter.administration.release(ref);
      },
      narrow: (query, purpose) => ask((of) => of.narrow(query, purpose)),
      generate: (object) => ask((of) => of.generate(object)),
      openReplicaTransport: async () => {
        const worker = this.#current;
        const { transport, publicKey } = await ask((of) => of.openReplicaTransport());
        worker.administering++;
        transports.set(++lastTransport, { worker, transport });
        return { transport: lastTransport, publicKey };
      },
      generateReplicated: (object, destinations) => ask((of) => of.generateReplicated(object, destinations)),
      receiveReplica: (id, object, replica) =>
        closing(id, (of, own) => of.receiveReplica(own, object, replica)),
      closeReplicaTransport: async (id) => {
        if (transports.has(id)) await closing(id, (of, own) => of.closeReplicaTransport(own));
      },
      importWrapped: (request) => ask((of) => of.importWrapped(request)),
      list: (cursor) => ask((of) => of.list(cursor)),
      destroy: (query) => ask((of) => of.destroy(query)),
      destroyBound: (ref, publicKey) => ask((of) => of.destroyBound(ref, publicKey), this.#holderOf(ref)),
    };
  }

  get region(): string | undefined {
    return this.#current.config.region;
  }

  get settings(): TokenConfig {
    return this.#current.config;
  }

  get state(): TokenAdapter['state'] {
    return this.#current.adapter.state;
  }

  get info(): TokenAdapter['info'] {
    return this.#current.adapter.info;
  }

  get knownSerial(): TokenAdapter['knownSerial'] {
    return this.#current.adapter.knownSerial;
  }

  get devices(): TokenAdapter['devices'] {
    return this.#current.adapter.devices;
  }

  get unrecognisedSerial(): TokenAdapter['unrecognisedSerial'] {
    return this.#current.adapter.unrecognisedSerial;
  }

  get isPinInCustody(): TokenAdapter['isPinInCustody'] {
    return this.#current.adapter.isPinInCustody;
  }

  get advice(): TokenAdapter['advice'] {
    return this.#current.adapter.advice;
  }

  get problem(): TokenAdapter['problem'] {
    return this.#current.adapter.problem;
  }

  get blockedBy(): TokenAdapter['blockedBy'] {
    return this.#current.adapter.blockedBy;
  }

  get capacity(): TokenAdapter['capacity'] {
    return this.#current.adapter.capacity;
  }

  get restarts(): number {
    return this.#current.adapter.restarts ?? 0;
  }

  get worker(): TokenAdapter['worker'] {
    return this.#current.adapter.worker;
  }

  get inFlight(): number {
    return this.#current.adapter.inFlight + (this.isDrained ? (this.previous?.adapter.inFlight ?? 0) : 0);
  }

  get isGeneratingKey(): boolean {
    return this.#current.adapter.isGeneratingKey;
  }

  readonly sign: TokenAdapter['sign'] = (operation, context) =>
    this.#holderOf(operation.object).adapter.sign(operation, context);
  readonly encrypt: TokenAdapter['encrypt'] = (object, plaintext, associatedData, context) =>
    this.#holderOf(object).adapter.encrypt(object, plaintext, associatedData, context);
  readonly decrypt: TokenAdapter['decrypt'] = (operation, context) =>
    this.#holderOf(operation.object).adapter.decrypt(operation, context);
  readonly probe: TokenAdapter['probe'] = (context) => this.#current.adapter.probe(context);
  readonly random: TokenAdapter['random'] = (bytes, context) => this.#current.adapter.random(bytes, context);
  readonly accept: TokenAdapter['accept'] = (serial) => this.#current.adapter.accept(serial);

  reconnect(): Promise<void> {
    return this.#current.adapter.reconnect();
  }

  watch(listener: (token: TokenAdapter) => void): () => void {
    const watcher = (): void => listener(this);
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  /** The quarantine survives a rollback, because either the new module or the token itself may be at fault. */
  quarantine(finding: string): void {
    this.#finding = finding;
    const { swaps } = this;
    this.guard?.(finding);
    if (this.swaps === swaps) this.#current.adapter.quarantine(finding);
  }

  async unblock(options?: { readonly isCleared: boolean }): Promise<void> {
    await this.#current.adapter.unblock(options);
    if (this.state !== 'blocked') this.#finding = undefined;
  }

  drain(): void {
    this.isDrained = true;
    this.#current.adapter.drain();
  }

  undrain(): void {
    this.isDrained = false;
    this.#current.adapter.undrain();
  }

  async close(): Promise<void> {
    this.guard = undefined;
    await Promise.all([this.#current.adapter.close(), this.previous?.adapter.close()]);
  }
}
