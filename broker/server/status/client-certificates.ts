/** Remembers the long-lived certificates that clients connect with, until each is replaced or dismissed. */

import { SerialWork } from '../../base/serial-work.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { loadStateFile } from '../../common/state-files/load.ts';
import { statePath } from '../../common/state-files/names.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { isOverdue, isShortLived, type Lifetime } from '../../identity/x509/lifetime.ts';
import { dueClientAlarms } from './client-certificate-alarms.ts';

const DAY_MS = 86_400_000;
const MAX_CLIENTS = 10_000;

interface Certificate extends Lifetime {
  /** Absent in stored entries that predate this field. */
  readonly keySha256?: string | undefined;
}

interface Sighting extends Certificate {
  /** Set if it connected after a newer certificate of its ID had, as from a replica that missed the renewal. */
  seenAt?: number;
}

interface Seen extends Sighting {
  /** The first to expire of the earlier certificates that are still in use. */
  older?: Sighting | undefined;
}

interface ClientCertificatesOptions {
  /** The state directory. A file there covers clients that rarely connect, such as the administrator. */
  readonly directory: string;
  readonly hasAccess: (spiffeId: string) => boolean;
  /** True if the key is frozen, or began a line of renewals, which has its own alarms. */
  readonly isKeyRetired: (spiffeId: string, keySha256: string) => boolean;
  readonly now: () => number;
  readonly log: Log;
}

export class ClientCertificates {
  readonly #options: ClientCertificatesOptions;
  readonly #file: string;
  readonly #newest = new Map<string, Seen>();
  /** The IDs that moved to short-lived certificates. */
  readonly #moved = new Set<string>();
  readonly #saving = new SerialWork();
  #isSaveQueued = false;
  #isClosed = false;

  private constructor(options: ClientCertificatesOptions) {
    this.#options = options;
    this.#file = statePath(options.directory, 'clientCertificates');
  }

  static async open(options: ClientCertificatesOptions): Promise<ClientCertificates> {
    const opened = new ClientCertificates(options);
    const stored = await loadStateFile(STATE_FILES.clientCertificates, opened.#file, options);
    for (const [id, seen] of stored) if (seen.notAfter > seen.notBefore) opened.#newest.set(id, seen);
    return opened;
  }

  /** Call with the verified chain's lifetime for each new connection. */
  connected(id: string, presented: Certificate & { readonly isFromRenewalCa?: true }): void {
    const { notBefore, notAfter, keySha256 } = presented;
    const certificate = { notBefore, notAfter, keySha256 };
    if (presented.isFromRenewalCa || isShortLived(certificate)) this.#connectedShortLived(id, certificate);
    else this.#connectedLongLived(id, certificate);
  }

  /** Call with the newest certificate that another member has seen. One for another key may be another host's. */
  connectedElsewhere(id: string, certificate: Certificate): void {
    const known = this.#newest.get(id);
    if (known === undefined || !isNewer(certificate, known)) return;
    if (known.keySha256 !== undefined && known.keySha256 !== certificate.keySha256) return;
    this.#newest.set(id, { ...certificate, older: known.older });
    this.#save();
  }

  newestOf(id: string): (Certificate & { readonly id: string }) | undefined {
    const seen = this.#newest.get(id);
    if (seen === undefined) return undefined;
    return { id, notBefore: seen.notBefore, notAfter: seen.notAfter, keySha256: seen.keySha256 };
  }

  /** Returns the IDs whose newest certificate is due. Unlike `due`, it does not evaluate the policy. */
  unreplaced(): string[] {
    const now = this.#options.now();
    return [...this.#newest].filter(([, seen]) => isOverdue(seen, now)).map(([id]) => id);
  }

  /** Returns the certificates that are due for renewal or have expired, the most urgent first. */
  due(): readonly (Lifetime & { readonly id: string })[] {
    const now = this.#options.now();
    const left = ({ notBefore, notAfter }: Lifetime): number => (notAfter - now) / (notAfter - notBefore);
    return [...this.#newest]
      .map(([id, seen]) => ({ id, ...this.#inUse(id, seen) }))
      .filter((one) => isOverdue(one, now))
      .filter((one) => !this.#isRetired(one.id, one) && this.#options.hasAccess(one.id))
      .sort((a, b) => left(a) - left(b));
  }

  alarms(): Alarm[] {
    return dueClientAlarms(this.due(), this.#options.now());
  }

  /** Forgets one certificate from `due`, until it connects again. Rejects if that cannot be stored. */
  async dismiss(id: string, notAfter: number): Promise<void> {
    const known = this.#newest.get(id);
    if (known?.older?.notAfter === notAfter) known.older = undefined;
    else if (known?.notAfter === notAfter) this.#newest.delete(id);
    await this.#saving.enqueue(() => this.#write());
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    return this.#saving.settled();
  }

  #connectedShortLived(id: string, certificate: Certificate): void {
    const known = this.#newest.get(id);
    if (known === undefined) return;
    if (this.#moved.size < MAX_CLIENTS) this.#moved.add(id);
    if (this.#isLeftBehind(id, this.#inUse(id, known))) return;
    if (!isNewer(certificate, known)) return;
    this.#newest.delete(id);
    this.#save();
  }

  #connectedLongLived(id: string, certificate: Certificate): void {
    const known = this.#newest.get(id);
    if (known === undefined || isNewer(certificate, known)) {
      this.#replace(id, known, certificate);
      return;
    }
    if (certificate.notAfter > this.#inUse(id, known).notAfter) return;
    if (certificate.notAfter < known.notAfter) {
      if (known.older?.notAfter !== certificate.notAfter) known.older = certificate;
      this.#noteSighting(known.older);
    } else if (this.#moved.has(id)) {
      this.#noteSighting(known);
    }
  }

  #replace(id: string, known: Seen | undefined, certificate: Certificate): void {
    if (known === undefined && !this.#makeRoom()) return;
    // A host that renews its own key's certificate does nothing for a host with another key.
    const { keySha256 } = certificate;
    const isOtherHost = keySha256 === known?.keySha256 && keySha256 !== known?.older?.keySha256;
    const seen: Seen = { ...certificate, older: isOtherHost ? known?.older : undefined };
    if (this.#moved.has(id)) this.#noteSighting(seen);
    this.#newest.set(id, seen);
    this.#save();
  }

  #noteSighting(sighting: Sighting): void {
    const wasStored = wasUsedToTheEnd(sighting);
    sighting.seenAt = this.#options.now();
    if (!wasStored && wasUsedToTheEnd(sighting)) this.#save();
  }

  /** In a full list, an expired certificate gives way to one that can still be renewed in time. */
  #makeRoom(): boolean {
    if (this.#newest.size < MAX_CLIENTS) return true;
    const now = this.#options.now();
    for (const [id, { notAfter }] of this.#newest) {
      if (notAfter < now) return this.#newest.delete(id);
    }
    return false;
  }

  #inUse(id: string, seen: Seen): Sighting {
    return seen.older !== undefined && this.#isLeftBehind(id, seen.older) ? seen.older : seen;
  }

  /** True if a host still has this certificate, although another host has a newer one. */
  #isLeftBehind(id: string, sighting: Sighting): boolean {
    if (sighting.seenAt === undefined) return false;
    const isHeld = wasUsedToTheEnd(sighting) || this.#options.now() < sighting.seenAt + DAY_MS;
    return isHeld && !this.#isRetired(id, sighting);
  }

  #isRetired(id: string, { keySha256 }: Certificate): boolean {
    return keySha256 !== undefined && this.#options.isKeyRetired(id, keySha256);
  }

  #write(): Promise<unknown> {
    return replaceFile(this.#file, JSON.stringify([...this.#newest]));
  }

  #save(): void {
    if (this.#isSaveQueued || this.#isClosed) return;
    this.#isSaveQueued = true;
    void this.#saving.enqueue(async () => {
      this.#isSaveQueued = false;
      await this.#write().catch((error) => this.#warn(error));
    });
  }

  #warn(error: unknown): void {
    this.#options.log('warn', STATE_FILES.clientCertificates.damaged.warning, {
      error: String(error),
    });
  }
}

function isNewer(one: Lifetime, other: Lifetime): boolean {
  return (one.notBefore - other.notBefore || one.notAfter - other.notAfter) > 0;
}

/** An expired certificate cannot connect, so silence after its last day does not show that it was replaced. */
function wasUsedToTheEnd({ seenAt, notAfter }: Sighting): boolean {
  return seenAt !== undefined && seenAt + DAY_MS > notAfter;
}
