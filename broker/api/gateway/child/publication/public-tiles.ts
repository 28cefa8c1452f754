/**
 * Serves the audit log's checkpoint and hash tiles (c2sp.org/tlog-tiles) publicly. A long log has too many tiles to
 * preload, and this process cannot read files, so it fetches them from the broker one at a time and caches the most
 * recent.
 */

import type { ServerResponse } from 'node:http';
import { BoundedMap } from '../../../../../policy/names/bounded-map.ts';
import { logFileHeaders, type PublicationHttpStatus } from '../../protocol.ts';
import { refuse } from './static-documents.ts';

/** Each cached tile is at most 8 KiB. */
const MAX_CACHED = 2048;
const MAX_WAITING = 256;
/** Cached tiles expire, so that a log that is no longer public stops being served. */
const TILE_MS = 60_000;
const CHECKPOINT_MS = 250;

type Content = Buffer | '404' | '503';

export class PublicTiles {
  readonly #fetch: (path: string) => void;
  /** Oldest first. */
  readonly #cached = new BoundedMap<string, { readonly content: Buffer; readonly until: number }>(MAX_CACHED);
  /** Pending fetches by path. Only the first has been requested from the broker. */
  readonly #pending = new Map<string, PromiseWithResolvers<Content>>();
  #waiting = 0;

  constructor(ask: (path: string) => void) {
    this.#fetch = ask;
  }

  /** @param path matches `PUBLIC_LOG_PATH` */
  async answer(path: string, response: ServerResponse): Promise<PublicationHttpStatus> {
    const content = await this.read(path);
    if (content === '404') return refuse(response, content, 'there is no such document');
    if (content === '503')
      return refuse(response.setHeader('retry-after', '1'), content, 'the log cannot be read now');
    response
      .writeHead(200, {
        ...logFileHeaders(path, content.length, 'public'),
        'access-control-allow-origin': '*',
      })
      .end(content);
    return '200';
  }

  async read(path: string): Promise<Content> {
    const cached = this.#cached.get(path);
    if (cached !== undefined && performance.now() < cached.until) return cached.content;
    if (this.#waiting >= MAX_WAITING) return '503';
    const wanted = this.#pending.get(path) ?? Promise.withResolvers();
    if (this.#pending.size === 0) this.#fetch(path);
    this.#pending.set(path, wanted);
    this.#waiting += 1;
    const content = await wanted.promise;
    this.#waiting -= 1;
    return content;
  }

  take(status: number, payload: Buffer): void {
    const [first, second] = this.#pending;
    if (first === undefined) throw new Error('received an audit log file that was not requested');
    const [path, { resolve }] = first;
    this.#pending.delete(path);
    if (second !== undefined) this.#fetch(second[0]);
    resolve(status === 200 ? this.#store(path, payload) : status === 404 ? '404' : '503');
  }

  #store(path: string, payload: Buffer): Buffer {
    // A copy: the payload is a slice of all that the pipe brought at once.
    const content = Buffer.alloc(payload.length, payload);
    this.#cached.delete(path);
    this.#cached.set(path, {
      content,
      until: performance.now() + (path === 'checkpoint' ? CHECKPOINT_MS : TILE_MS),
    });
    return content;
  }
}
