/** Announces overrides of a quorum, and uses of emergency rules without one. `approvals/` announces the others. */

import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import {
  type Notification,
  parseNotification,
  serializeNotification,
} from '../../api/egress/notification.ts';
import type { EgressProcess } from '../../api/egress/parent/egress-supervisor.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { isFileMissing, replaceFile, syncDirectory } from '../../common/fs/replace-file.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { sha256Text } from '../../keys/algorithms.ts';

interface EmergencyUsesOptions {
  readonly origin: string;
  /** Holds each notification until the egress process has it. It is created on first use. */
  readonly directory: string;
  /** Applies until `connect`, because the policy is opened before the egress process. */
  readonly hasDestinationsAtStart: boolean;
  readonly log: Log;
}

interface Egress {
  /** Undefined while no destination is configured. */
  readonly notices: Pick<EgressProcess, 'enqueueNotification'> | undefined;
}

const RETRY_MS = 10_000;
const OUTBOX_FILE = /^[\w-]+\.json$/;

/** The outbox is local, so an emergency waits neither for the egress process nor for a cluster's database. */
export class EmergencyUses implements Disposable {
  /** Uses since the broker started, including those with an unknown outcome. */
  count = 0;
  readonly #options: EmergencyUsesOptions;
  readonly #timer: NodeJS.Timeout;
  #egress: Egress | undefined;
  #mayHaveUnsent = true;
  #isSending = false;

  constructor(options: EmergencyUsesOptions) {
    this.#options = options;
    this.#timer = setInterval(() => void this.#sendAll(), RETRY_MS).unref();
  }

  connect(egress: Egress): void {
    this.#egress = egress;
    void this.#sendAll();
  }

  /** Resolves once the notification would survive a crash: release no result before. Never rejects. */
  async announce(leafIndex: number, entry: EntryDraft): Promise<void> {
    const { origin, log } = this.#options;
    this.count++;
    log('warn', 'emergency access was used', { rule: entry.rule ?? '', requester: entry.subject, leafIndex });
    await this.#queue(emergencyNotification(origin, leafIndex, entry));
  }

  /** Like `announce`, for the entry of an activation that root made without the votes. */
  async announceOverride(leafIndex: number, entry: EntryDraft): Promise<void> {
    const { origin, log } = this.#options;
    const { weakened, by, why } = entry.detail ?? {};
    const rule = Array.isArray(weakened) ? weakened.join(' ') : '';
    log('warn', 'a policy change weakened a quorum without its votes', { rule, leafIndex });
    const requester = typeof by === 'string' ? by : 'policy file';
    await this.#queue({
      ...emergencyEvent(origin, leafIndex, {
        requester,
        operation: 'policy.activate',
        key: '',
        rule,
        override: true,
      }),
      chat: { reason: typeof why === 'string' ? why : undefined },
    });
  }

  async #queue(notification: Notification): Promise<void> {
    const { directory, hasDestinationsAtStart } = this.#options;
    const egress = this.#egress;
    const hasDestinations = egress === undefined ? hasDestinationsAtStart : egress.notices !== undefined;
    if (!hasDestinations) return;
    try {
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await syncDirectory(dirname(directory));
      await replaceFile(join(directory, `${notification.id}.json`), serializeNotification(notification));
    } catch (error) {
      // The use is audited, and a full disk must not stop the response to an emergency.
      this.#warn(error);
      egress?.notices?.enqueueNotification(notification).catch((cause: unknown) => this.#warn(cause));
      return;
    }
    this.#mayHaveUnsent = true;
    void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    const { directory } = this.#options;
    if (this.#isSending || this.#egress?.notices === undefined) return;
    this.#isSending = true;
    try {
      while (this.#mayHaveUnsent) {
        this.#mayHaveUnsent = false;
        for (const name of await outboxFiles(directory)) await this.#send(join(directory, name));
      }
    } catch (error) {
      this.#mayHaveUnsent = true;
      this.#warn(error);
    } finally {
      this.#isSending = false;
    }
  }

  async #send(file: string): Promise<void> {
    const text = await readFile(file, 'utf8');
    let notification: Notification;
    try {
      notification = parseNotification(text);
    } catch (error) {
      // A damaged file must not hold up the others.
      this.#warn(`${file}: ${error}`);
      return;
    }
    await this.#egress?.notices?.enqueueNotification(notification);
    await rm(file, { force: true });
  }

  #warn(error: unknown): void {
    this.#options.log('warn', 'cannot queue a notification of emergency access', { error: String(error) });
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

async function outboxFiles(directory: string): Promise<string[]> {
  try {
    return (await readdir(directory)).filter((name) => OUTBOX_FILE.test(name));
  } catch (error) {
    if (isFileMissing(error)) return [];
    throw error;
  }
}

function emergencyNotification(origin: string, leafIndex: number, entry: EntryDraft): Notification {
  const { subject: requester, operation, key = '', version, rule = '' } = entry;
  const onBehalfOf = entry.attested?.onBehalfOf?.subject;
  const facts = {
    requester,
    ...(onBehalfOf !== undefined && { onBehalfOf }),
    operation,
    key,
    ...(version !== undefined && { keyVersion: version }),
    rule,
  };
  const chat = { ticket: entry.callerContext?.ticket, reason: entry.callerContext?.reason };
  return { ...emergencyEvent(origin, leafIndex, facts), chat };
}

function emergencyEvent(origin: string, leafIndex: number, facts: Notification['data']): Notification {
  const timestamp = new Date().toISOString();
  return {
    // A reverted disk can repeat a leaf index.
    id: sha256Text(Buffer.from(`${leafIndex}@${origin} ${timestamp}`)),
    type: 'emergency.used',
    timestamp,
    data: { origin, ...facts, emergency: true, leafIndex },
  };
}
