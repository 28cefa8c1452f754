/** Sends requests to the fetcher process, which starts on first use. */

import { type ChildUser, SupervisedChild } from '../../../../../hsm-adapters/processes/child-process.ts';
import { entryUrl, fetcherFlags, treeRoot } from '../../../../../hsm-adapters/processes/isolation.ts';
import type { Log } from '../../../../common/telemetry/log.ts';
import { type Fetch, FetchFrame, type FetchRequest } from '../protocol.ts';

/** Startup time allowed on top of the child's own request timeout. After that the child is killed. */
const GRACE_MS = 15_000;

export class Fetcher {
  readonly process: SupervisedChild;
  readonly #waiting = new Map<number, PromiseWithResolvers<Buffer> & { readonly request: FetchRequest }>();
  #lastId = 0;
  #isClosed = false;

  constructor(user: ChildUser | undefined, log: Log, root: string = treeRoot()) {
    const entry = entryUrl('broker/identity/bundles/fetcher/child/fetcher', root);
    const flags = fetcherFlags(root);
    this.process = new SupervisedChild(
      { role: 'fetcher', name: 'fetcher', entry, flags, env: { MALLOC_ARENA_MAX: '1' }, cwd: '/', user },
      {
        started: () => {
          for (const [id, { request }] of this.#waiting) this.#send(id, request);
        },
        frame: (type, id, payload) => this.#onResponse(type, id, payload),
        exited: () => this.#failAll(),
        log: (line) => log('warn', line, { process: 'fetcher' }),
      },
    );
  }

  readonly fetch: Fetch = async (url, options) => {
    if (this.#isClosed) throw new Error('the fetcher has exited');
    this.process.start();
    const id = ++this.#lastId >>> 0;
    const waiting = { ...Promise.withResolvers<Buffer>(), request: { ...options, url } };
    this.#send(id, waiting.request);
    this.#waiting.set(id, waiting);
    const timer = setTimeout(() => {
      const error = new Error('the fetcher is not responding');
      waiting.reject(error);
      this.process.kill(error);
    }, options.timeoutMs + GRACE_MS);
    try {
      return await waiting.promise;
    } finally {
      clearTimeout(timer);
      this.#waiting.delete(id);
    }
  };

  close(): Promise<void> {
    this.#isClosed = true;
    this.#failAll();
    return this.process.stop();
  }

  #send(id: number, request: FetchRequest): void {
    this.process.channel?.send(FetchFrame.Get, id, Buffer.from(JSON.stringify(request)));
  }

  /** @throws Error on an unsolicited or invalid response, which kills the child */
  #onResponse(type: number, id: number, payload: Buffer): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) throw new Error('sent an unsolicited response');
    if (type === FetchFrame.Failed)
      waiting.reject(new Error(payload.toString('latin1', 0, 400).replace(/[^ -~]/g, '?')));
    else if (type === FetchFrame.Body && payload.length <= waiting.request.maxBytes)
      waiting.resolve(Buffer.from(payload));
    else throw new Error(`unexpected frame of type ${type} and ${payload.length} bytes`);
  }

  #failAll(): void {
    for (const { reject } of this.#waiting.values()) reject(new Error('the fetcher has exited'));
  }
}
