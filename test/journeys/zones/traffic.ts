/** A service on the packaged SDK that signs and encrypts under plain rules, and remembers every result and failure. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { installedSdk } from '../harness/packages.ts';
import { eventually, type Site } from '../harness/site.ts';

const PAUSE_MS = 200;

export interface Use {
  readonly key: string;
  /** The broker that served it. */
  readonly origin: string;
  readonly version: number;
}

export class Traffic {
  readonly uses: Use[] = [];
  readonly failures: string[] = [];
  readonly #site: Site;
  readonly #clients: LastmileClient[] = [];
  /** Settles after the last queued turn. */
  #queue: Promise<unknown> = Promise.resolve();
  #rounds = 0;
  #isStopped = false;

  /** @param site has the profile `orders`, with a target list */
  constructor(site: Site) {
    this.#site = site;
    void this.#run();
  }

  /** Adds a client that starts at this broker. A client picks a random target and stays with it. */
  async addClientAt(origin: string): Promise<void> {
    const sdk = join(await installedSdk(), 'lastmile-client/client/client.js');
    const { connect } = await import(sdk);
    const options = { instance: this.#site.path('.lastmile'), profile: 'orders', deadlineMs: 100_000 };
    await eventually(async () => {
      const client = await connect(options);
      await this.betweenRequests(() => this.#visit(client));
      if (this.uses.at(-1)?.origin === origin) {
        this.#clients.push(client);
        return;
      }
      client.close();
      throw new Error(`no client has reached ${origin}: ${this.failures}`);
    });
  }

  /** Runs `action` with no request in flight. One whose response is lost would be in two logs. */
  betweenRequests<T>(action: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(action);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  /** Waits until every client has made more requests, and returns all failures so far. */
  async failuresAfterMore(): Promise<string[]> {
    const awaited = this.#rounds + 3;
    await eventually(() => {
      if (this.#rounds < awaited) throw new Error('the traffic has stalled');
    });
    return this.failures;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#queue;
    for (const client of this.#clients.splice(0)) client.close();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      await this.betweenRequests(() => Promise.all(this.#clients.map((client) => this.#visit(client))));
      this.#rounds++;
      await sleep(PAUSE_MS);
    }
  }

  async #visit(client: LastmileClient): Promise<void> {
    await this.#record('orders/receipts', (key) => client.sign({ key, algorithm: 'ES256', message: 'paid' }));
    await this.#record('orders/cards', (key) => client.encrypt({ key, plaintext: 'a card' }));
  }

  async #record(key: string, request: (key: string) => Promise<Answer>): Promise<void> {
    try {
      const { version, log } = await request(key);
      this.uses.push({ key, version, origin: log.origin });
    } catch (error) {
      this.failures.push(`${key}: ${error}`);
    }
  }
}

type Answer = Pick<Awaited<ReturnType<LastmileClient['sign']>>, 'version' | 'log'>;
