/** Connects a broker to the supervisor, and through it to the other broker in an upgrade. */

import type { FromSupervisor, PeerMessages, ToSupervisor } from './messages.ts';

type Post = (message: ToSupervisor) => void;

/** The other broker in an upgrade. */
export class Peer {
  readonly #post: Post;
  readonly #gone = Promise.withResolvers<string>();
  readonly #received = new Map<string, PromiseWithResolvers<object>>();
  readonly #listeners = new Map<string, (body: never) => void>();
  #failure: string | undefined;
  #isGone = false;

  constructor(post: Post) {
    this.#post = post;
    this.on('failed', ({ why }) => {
      this.#failure = why;
    });
  }

  /** Resolves to the reason why the peer exited, once it has released all its locks. */
  get gone(): Promise<string> {
    return this.#gone.promise;
  }

  send<Name extends keyof PeerMessages>(name: Name, body: PeerMessages[Name]): void {
    // If the peer is gone, the supervisor would deliver the message to the next upgrade's broker.
    if (!this.#isGone) this.#post({ type: 'peer', name, body });
  }

  /** Also resolves to a message that has already arrived, or to undefined if the peer exits without sending it. */
  expect<Name extends keyof PeerMessages>(name: Name): Promise<PeerMessages[Name] | undefined> {
    return Promise.race([
      this.#slot(name).promise as Promise<PeerMessages[Name]>,
      this.gone.then(() => undefined),
    ]);
  }

  on<Name extends keyof PeerMessages>(name: Name, listener: (body: PeerMessages[Name]) => void): void {
    this.#listeners.set(name, listener);
  }

  /** Asks the peer to stop, and kills it after `graceMs`. */
  end(graceMs: number): Promise<string> {
    if (!this.#isGone) this.#post({ type: 'end-peer', graceMs });
    return this.gone;
  }

  receive(message: FromSupervisor): void {
    if (message.type === 'peer') {
      this.#listeners.get(message.name)?.(message.body as never);
      this.#slot(message.name).resolve(message.body);
    } else if (message.type === 'peer-gone') {
      this.#isGone = true;
      this.#gone.resolve(
        this.#failure ?? `it ended with ${message.how}; see the broker's output for details`,
      );
    }
  }

  #slot(name: string): PromiseWithResolvers<object> {
    if (!this.#received.has(name)) this.#received.set(name, Promise.withResolvers());
    return this.#received.get(name)!;
  }
}

export class SupervisorLink {
  readonly post: Post;
  /** Initially the previous broker, if there is one. */
  peer: Peer;
  onHangUp: () => void = () => undefined;
  isStopped = false;
  readonly #stopped = Promise.withResolvers<undefined>();

  constructor(post: Post) {
    this.post = post;
    this.peer = new Peer(post);
  }

  get stopped(): Promise<undefined> {
    return this.#stopped.promise;
  }

  startPeer(program: string): Peer {
    this.peer = new Peer(this.post);
    this.post({ type: 'start-peer', program });
    return this.peer;
  }

  receive(message: FromSupervisor): void {
    if (message.type === 'stop') {
      this.isStopped = true;
      this.#stopped.resolve(undefined);
    } else if (message.type === 'hang-up') this.onHangUp();
    else if (message.type === 'ping') this.post({ type: 'pong' });
    else this.peer.receive(message);
  }
}
