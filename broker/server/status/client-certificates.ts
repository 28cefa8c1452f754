/** Remembers the long-lived certificates that clients connect with, and warns before they expire. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { lastmile } from '../../common/command-hint.ts';
import { isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import { SerialWork } from '../../common/serial-work.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { fromNow, isOverdue, isShortLived, type Lifetime } from '../../identity/x509/lifetime.ts';

const DAY_MS = 86_400_000;
const FORGET_AFTER_EXPIRY_MS = 7 * DAY_MS;
const MAX_CLIENTS = 10_000;
const SHOWN = 5;

interface Seen extends Lifetime {
  /** An earlier certificate that connected after this one, as from a replica that missed the renewal. */
  older?: Lifetime & { readonly seenAt: number };
}

interface ClientCertificatesOptions {
  /** The state directory. A file there covers clients that rarely connect, such as the administrator. */
  readonly directory: string;
  readonly hasAccess: (spiffeId: string) => boolean;
  readonly now: () => number;
  readonly log: Log;
}

export class ClientCertificates {
  readonly #options: ClientCertificatesOptions;
  readonly #file: string;
  readonly #newest = new Map<string, Seen>();
  /** The IDs that moved to short-lived certificates, and when another instance last connected with a long-lived one. */
  readonly #moved = new Map<string, number>();
  readonly #saving = new SerialWork();
  #isSaveQueued = false;
  #isClosed = false;

  private constructor(options: ClientCertificatesOptions) {
    this.#options = options;
    this.#file = join(options.directory, 'client-certificates.json');
  }

  static async open(options: ClientCertificatesOptions): Promise<ClientCertificates> {
    const opened = new ClientCertificates(options);
    try {
      for (const [id, seen] of JSON.parse(await readFile(opened.#file, 'utf8')) as [string, Seen][])
        if (seen.notAfter > seen.notBefore) opened.#newest.set(id, seen);
    } catch (error) {
      if (!isFileMissing(error)) opened.#warn(error);
    }
    return opened;
  }

  /** Call with the verified chain's lifetime for each new connection. */
  connected(id: string, { notBefore, notAfter }: Lifetime): void {
    const known = this.#newest.get(id);
    const isShort = isShortLived({ notBefore, notAfter });
    if (known === undefined && (isShort || this.#newest.size >= MAX_CLIENTS)) return;
    const now = this.#options.now();
    if (isShort && now < (this.#moved.get(id) ?? 0) + DAY_MS) return;
    this.#noteMove(id, isShort, now);
    if (known === undefined || (notBefore - known.notBefore || notAfter - known.notAfter) > 0) {
      if (isShort) this.#newest.delete(id);
      else this.#newest.set(id, { notBefore, notAfter });
      this.#save();
    } else if (!isShort && notAfter <= this.#inUse(known).notAfter && notAfter < known.notAfter) {
      known.older = { notBefore, notAfter, seenAt: now };
    }
  }

  /** Returns the certificates that are due for renewal, the most urgent first. */
  due(): readonly (Lifetime & { readonly id: string })[] {
    const now = this.#options.now();
    const left = ({ notBefore, notAfter }: Lifetime): number => (notAfter - now) / (notAfter - notBefore);
    for (const [id, { notAfter }] of this.#newest)
      if (now > notAfter + FORGET_AFTER_EXPIRY_MS) this.#newest.delete(id);
    return [...this.#newest]
      .map(([id, seen]) => ({ id, ...this.#inUse(seen) }))
      .filter((one) => isOverdue(one, now) && this.#options.hasAccess(one.id))
      .sort((a, b) => left(a) - left(b));
  }

  warnings(): readonly string[] {
    const [due, now] = [this.due(), this.#options.now()];
    const lines = due
      .slice(0, SHOWN)
      .map(
        ({ id, notAfter }) =>
          `the certificate of ${id} ${notAfter < now ? 'expired' : 'expires'} ${new Date(notAfter).toISOString()}, ${fromNow(notAfter, now)}: renew it (${lastmile`status --certificates`} says which files go where); this warning ends when the client connects with the new one`,
      );
    return due.length > SHOWN ? [...lines, `client certificates to renew: ${due.length} in all`] : lines;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    return this.#saving.settled();
  }

  #noteMove(id: string, isShort: boolean, now: number): void {
    if (!isShort && this.#moved.has(id)) this.#moved.set(id, now);
    if (isShort && this.#moved.size < MAX_CLIENTS) this.#moved.set(id, 0);
  }

  #inUse(seen: Seen): Lifetime {
    return seen.older !== undefined && this.#options.now() < seen.older.seenAt + DAY_MS ? seen.older : seen;
  }

  #save(): void {
    if (this.#isSaveQueued || this.#isClosed) return;
    this.#isSaveQueued = true;
    void this.#saving.enqueue(async () => {
      this.#isSaveQueued = false;
      await replaceFile(this.#file, JSON.stringify([...this.#newest])).catch((error) => this.#warn(error));
    });
  }

  #warn(error: unknown): void {
    this.#options.log('warn', 'cannot keep the expiry dates of client certificates', {
      error: String(error),
    });
  }
}
