/** Implements `Journal` on PostgreSQL. Importing this file loads `pg`, which a standalone broker does not need. */

import { z } from 'zod';
import {
  type AppendResult,
  type Journal,
  JournalError,
  type JournalPoll,
  type Page,
  type Replication,
  type Signed,
  type SnapshotUpload,
} from '../journal.ts';
import { LACKS_CONNECTIONS_SQL } from './conditions.ts';
import { assessReplication, REPLICATION_FACTS, REPLICATION_SQL } from './replication.ts';
import { ensureSchema, MIGRATIONS, type Migration, requireCompatibleSchema } from './schema.ts';
import { type DatabaseSettings, Session } from './session.ts';
import { downloadSnapshot, uploadSnapshot } from './snapshot-transfer.ts';

const count = z.int().nonnegative();
const bytes = z.string().transform((text) => Buffer.from(text, 'base64'));
const orNone = <T>(schema: z.ZodType<T>) => schema.nullable().transform((value) => value ?? undefined);
const signed = { origin: z.string(), body: bytes, signature: bytes };

const PAGE = z.object({
  serves: z.unknown(),
  epoch: z.string(),
  cluster: orNone(z.string()),
  base: count,
  head: z.object({ version: count, root: z.string() }),
  rootAtFrom: orNone(z.string()),
  records: z.array(z.object({ ...signed, version: count })),
});
const POLL_SCHEMA = z.object({
  page: PAGE,
  durability: z.enum(['single', 'synchronous', 'asynchronous', 'standby-away']),
  heartbeats: z.array(z.object({ ...signed, ageMs: z.number() })),
});
const POLL_ROW = z.object({
  answer: POLL_SCHEMA,
  replication: REPLICATION_FACTS,
  lacksConnections: z.boolean(),
  // Any version is accepted here, so that the leader can replace a snapshot with a nonsensical one.
  snapshot: orNone(z.object({ version: z.number(), statement: z.object(signed) })),
});

/** One statement, so that the snapshot's descriptor is of the same moment as the page. */
const LOOK = `SELECT lastmile.look($1) AS answer, ${REPLICATION_SQL} AS replication,
  ${LACKS_CONNECTIONS_SQL} AS "lacksConnections", (
  SELECT json_build_object('version', version, 'statement', json_build_object('origin', origin,
    'body', encode(body, 'base64'), 'signature', encode(signature, 'base64'))) FROM lastmile.snapshot) AS snapshot`;

/** Multiplies `timeoutMs` for statements that store a snapshot or delete thousands of records. */
const BULK_TIMEOUT_FACTOR = 10;
/** The interval between probes for a newly promoted primary. */
const PRIMARY_PROBE_MS = 5000;

export class PostgresJournal implements Journal {
  readonly #settings: () => DatabaseSettings;
  readonly #migrations: readonly Migration[];
  #open: { readonly session: Session; readonly settings: DatabaseSettings } | undefined;
  #notice: (() => void) | undefined;
  /** The time of the next probe, in monotonic milliseconds. */
  #nextProbeAt = 0;
  /** A session whose server has been superseded by a newer primary. */
  #superseded: Session | undefined;
  /** True if the last poll found no standby and no setting that would make a commit wait. */
  #isSingle = false;

  /** Connects on first use. Reconnects after a failure, and whenever `settings` returns a different object. */
  constructor(settings: () => DatabaseSettings, migrations: readonly Migration[] = MIGRATIONS) {
    this.#settings = settings;
    this.#migrations = migrations;
  }

  async poll(fromVersion: number): Promise<JournalPoll> {
    const row = await this.#run('reads', 'look', LOOK, [fromVersion]);
    const { answer, snapshot, lacksConnections, replication: facts } = read(POLL_ROW, row);
    // `lastmile.durability()` counts every receiver as a standby, so only its finding that commits hang is used.
    const replication = this.#assess(facts, answer.durability === 'standby-away');
    this.#isSingle = replication.durability === 'single';
    if (replication.durability !== 'synchronous') this.#probeForNewPrimary();
    return {
      ...this.#checkSchema(answer.page),
      ...replication,
      heartbeats: answer.heartbeats,
      snapshot,
      lacksConnections,
    };
  }

  #assess(facts: z.infer<typeof REPLICATION_FACTS>, isBlocked: boolean): Replication {
    return assessReplication(facts, this.#settings().neverPromoted ?? [], isBlocked);
  }

  /** A separate statement, because a receiver can connect while the commit waits, and confirm it. */
  async #replicationAfterCommit(): Promise<Replication> {
    try {
      const row = await this.#run('reads', 'replication', `SELECT ${REPLICATION_SQL} AS answer`, []);
      return this.#assess(read(REPLICATION_FACTS, row?.['answer']), false);
    } catch (cause) {
      if (!(cause instanceof JournalError)) throw cause;
      throw new JournalError('unknown', cause.message, { cause, condition: cause.condition });
    }
  }

  /**
   * A primary that has lost its standby may have been replaced by it and still respond. A broker that stayed there
   * would miss all changes while its peers waited for it. A failed background probe changes nothing.
   */
  #probeForNewPrimary(): void {
    const { session, settings } = this.#open!;
    if (settings.hosts.length === 1 || performance.now() < this.#nextProbeAt) return;
    this.#nextProbeAt = performance.now() + settings.timeoutMs + PRIMARY_PROBE_MS;
    const probe = Session.open(settings, settings.timeoutMs).then((primary) => {
      if (primary.succeeds(session)) this.#superseded = session;
      primary.close();
    });
    void Promise.allSettled([probe]).then(() => {
      this.#nextProbeAt = performance.now() + PRIMARY_PROBE_MS;
    });
  }

  async append(appending: Parameters<Journal['append']>[0]): Promise<AppendResult> {
    const { epoch, from, records, isAtHead, isUrgent, waitsForStandby } = appending;
    const answer = await this.#call('append', [
      epoch,
      from.version,
      Buffer.from(from.root, 'hex'),
      records.map(({ origin }) => origin),
      records.map(({ body }) => body),
      records.map(({ signature }) => signature),
      isAtHead,
      isUrgent,
      waitsForStandby,
    ]);
    // Leave the schema check to the next poll. Failing it here would wrongly report that the append had no effect.
    const { serves: _, ...page } = read(PAGE, answer, 'unknown');
    if (!waitsForStandby || this.#isSingle) return page;
    return { ...page, replication: await this.#replicationAfterCommit() };
  }

  async beat({ origin, body, signature }: Signed, isUrgent: boolean): Promise<void> {
    await this.#call('beat', [origin, body, signature, isUrgent]);
  }

  async rewrite({ epoch, headVersion, cluster, base }: Parameters<Journal['rewrite']>[0]): Promise<void> {
    const values = [epoch, headVersion, cluster, base.version, Buffer.from(base.root, 'hex')];
    await this.#runSeparately('SELECT lastmile.rewrite($1, $2, $3, $4, $5)', values);
  }

  async *readSnapshot(statement: Signed): AsyncIterable<Uint8Array> {
    const session = await this.#connectSeparately();
    try {
      yield* downloadSnapshot(session, statement);
    } finally {
      session.close();
    }
  }

  async putSnapshot(upload: SnapshotUpload): Promise<void> {
    const session = await this.#connectSeparately();
    await uploadSnapshot(session, upload).finally(() => session.close());
  }

  async prune(version: number): Promise<void> {
    await this.#runSeparately('SELECT lastmile.prune($1)', [version]);
  }

  listen(notice: () => void): void {
    this.#notice = notice;
  }

  async close(): Promise<void> {
    this.#open?.session.close();
  }

  #checkSchema({ serves, ...page }: z.output<typeof PAGE>): Page {
    requireCompatibleSchema(serves, this.#migrations);
    return page;
  }

  async #call(name: string, values: unknown[]): Promise<unknown> {
    const text = `SELECT lastmile.${name}(${values.map((_, i) => `$${i + 1}`)}) AS answer`;
    return (await this.#run('writes', name, text, values))?.['answer'];
  }

  async #run(
    effect: 'reads' | 'writes',
    name: string,
    text: string,
    values: unknown[],
  ): ReturnType<Session['run']> {
    const settings = this.#settings();
    if (
      this.#open?.settings !== settings ||
      !this.#open.session.isOpen ||
      this.#open.session === this.#superseded
    ) {
      this.#open?.session.close();
      const session = await this.#connect(settings, settings.timeoutMs);
      this.#open = { session, settings };
      await session.listen('lastmile', () => this.#notice?.());
    }
    return this.#open.session.run(effect, { name, text, values });
  }

  async #runSeparately(text: string, values: unknown[]): Promise<void> {
    const session = await this.#connectSeparately();
    await session.run('writes', { text, values }).finally(() => session.close());
  }

  /** Bulk work has its own connection, so that it does not delay heartbeats and records. */
  #connectSeparately(): Promise<Session> {
    const settings = this.#settings();
    return this.#connect(settings, settings.timeoutMs * BULK_TIMEOUT_FACTOR);
  }

  /** Checks the schema on every connection, because the database may be new or restored from a backup. */
  async #connect(settings: DatabaseSettings, limitMs: number): Promise<Session> {
    const session = await Session.open(settings, limitMs);
    try {
      await ensureSchema(session, this.#migrations);
      return session;
    } catch (error) {
      session.close();
      throw error;
    }
  }
}

function read<T>(form: z.ZodType<T>, answer: unknown, kind: JournalError['kind'] = 'away'): T {
  const { data, error } = form.safeParse(answer);
  if (error === undefined) return data;
  throw new JournalError(kind, 'the shared database returned a malformed response', {
    cause: error,
  });
}
