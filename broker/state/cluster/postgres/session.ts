/** A connection to the primary among the configured PostgreSQL servers. Every wait has a timeout. */

import { isIP, Socket } from 'node:net';
import { type ConnectionOptions, checkServerIdentity, createSecureContext } from 'node:tls';
import pg from 'pg';
import { afterRunning } from '../../../../hsm-adapters/processes/pauses.ts';
import { joinHostPort } from '../../../../policy/names/peer-address.ts';
import { readPemFile, readText } from '../../../common/text/read-file.ts';
import { JournalError } from '../journal.ts';
import { conditionOf } from './conditions.ts';

interface TlsSettings {
  /** Defaults to Node's root certificates. */
  readonly caFile: string | undefined;
  /** The name expected in the server's certificate. Defaults to the host. */
  readonly serverName?: string | undefined;
  /** Verifies only the chain, as libpq's `verify-ca` does. */
  readonly skipsNameCheck?: boolean;
  readonly client?: { readonly certificateFile: string; readonly keyFile: string } | undefined;
}

/** The files are read again for each connection. */
export interface DatabaseSettings {
  readonly hosts: readonly { readonly host: string; readonly port: number }[];
  readonly name: string;
  readonly user: string;
  readonly passwordFile: string | undefined;
  /** Undefined for plain TCP. */
  readonly tls: TlsSettings | undefined;
  /** Application or slot names of WAL receivers that are not fail-over candidates. */
  readonly neverPromoted?: readonly string[];
  readonly timeoutMs: number;
}

/** SQLSTATEs that guarantee a rollback: syntax, privilege, schema, constraint, read-only and lock timeout errors. */
const ROLLED_BACK = /^(42|3F|23|25006|55P03)/;

/** The journal detects a fail-over or a restore with these functions. Some managed services withhold them. */
const REQUIRED_FUNCTIONS = {
  pg_control_system: 'pg_control_system()',
  pg_current_wal_lsn: 'pg_current_wal_lsn()',
  pg_walfile_name: 'pg_walfile_name(pg_current_wal_lsn())',
};

class NoAnswerError extends Error {}

export class Session {
  readonly #socket = new Socket();
  readonly #client: pg.Client;
  readonly #address: string;
  readonly #limitMs: number;
  /** 0 on a standby. */
  #timeline = 0;

  private constructor(config: pg.ClientConfig, limitMs: number) {
    this.#address = joinHostPort(config.host!, config.port!);
    this.#limitMs = limitMs;
    this.#client = new pg.Client({ ...config, stream: () => this.#socket });
    // A running query reports the error through its own promise.
    this.#client.on('error', () => this.#socket.destroy());
  }

  /** Connects to all servers and keeps the last promoted primary. `limitMs` is per statement. @throws JournalError */
  static async open(settings: DatabaseSettings, limitMs: number): Promise<Session> {
    const { hosts, name: database, user, timeoutMs } = settings;
    const { password, tlsFor } = await readCredentials(settings);
    const sessions = hosts.map(
      ({ host, port }) =>
        new Session(
          {
            host,
            port,
            database,
            user,
            // A function, so that `pg` does not replace an empty password with one from the environment.
            password: () => password,
            ssl: tlsFor?.(host) ?? false,
            application_name: 'lastmile',
          },
          limitMs,
        ),
    );
    const tries = await Promise.allSettled(
      sessions.map((session) => session.#withTimeout(timeoutMs, session.#connect())),
    );
    const [primary] = sessions
      .filter((session) => session.isOpen && session.#timeline > 0)
      .toSorted((one, other) => other.#timeline - one.#timeline);
    for (const session of sessions) if (session !== primary) session.close();
    if (primary !== undefined) return primary;
    const findings = tries.map(
      (tried, i) =>
        `${sessions[i]!.#address}: ${tried.status === 'rejected' ? sanitizedMessage(tried.reason) : 'a standby'}`,
    );
    const [condition] = tries.flatMap(
      (tried) => (tried.status === 'rejected' && conditionOf(tried.reason)) || [],
    );
    throw new JournalError('away', `the shared database cannot be reached (${findings.join('; ')})`, {
      condition,
    });
  }

  async #connect(): Promise<void> {
    await this.#client.connect();
    // Do not depend on server or role defaults. The lock timeout is shorter than the client's statement timeout, and
    // keepalives make the server close a connection whose client has died.
    const { rows } = await this.#client
      .query<{ timeline: string }>(
        `SELECT set_config('search_path', 'pg_catalog', false),
         set_config('default_transaction_isolation', 'read committed', false), set_config('synchronous_commit', 'local', false),
         set_config('statement_timeout', $1, false), set_config('lock_timeout', $2, false), set_config('jit', 'off', false),
         set_config('tcp_keepalives_idle', '5', false), set_config('tcp_keepalives_interval', '1', false),
         set_config('tcp_keepalives_count', '5', false), set_config('idle_in_transaction_session_timeout', $1, false),
         CASE WHEN pg_is_in_recovery() THEN '0' ELSE left(pg_walfile_name(pg_current_wal_lsn()), 8) END AS timeline,
         pg_control_system()`,
        [this.#limitMs, Math.ceil(this.#limitMs / 2)],
      )
      .catch(async (error: unknown) => {
        if (error instanceof pg.DatabaseError) await this.#requireFunctions();
        throw error;
      });
    this.#timeline = Number.parseInt(rows[0]!.timeline, 16);
  }

  /** Names the first function that the server refuses. The server's own message may not. */
  async #requireFunctions(): Promise<void> {
    for (const [name, call] of Object.entries(REQUIRED_FUNCTIONS)) {
      await this.#client.query(`SELECT ${call}`).catch((cause: unknown) => {
        if (!(cause instanceof pg.DatabaseError)) throw cause;
        throw new Error(
          `the server refuses ${name}(), which Lastmile needs (see docs/reference/cluster-operations.md#managed-postgresql): ${cause.message}`,
          { cause },
        );
      });
    }
  }

  /** Returns true if this session's server was promoted later than that of `other`. */
  succeeds(other: Session): boolean {
    return this.#timeline > other.#timeline;
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  /**
   * Runs one statement in one round trip, and returns its first row. The server keeps a named statement prepared. A
   * failure closes the session. @throws JournalError
   */
  async run(
    effect: 'reads' | 'writes',
    statement: { readonly name?: string; readonly text: string; readonly values?: unknown[] },
  ): Promise<Readonly<Record<string, unknown>> | undefined> {
    try {
      return (await this.#withTimeout(this.#limitMs, this.#client.query(statement))).rows[0];
    } catch (cause) {
      this.close();
      const isRolledBack = cause instanceof pg.DatabaseError && ROLLED_BACK.test(cause.code ?? '');
      throw new JournalError(
        effect === 'reads' || isRolledBack ? 'away' : 'unknown',
        `the shared database has failed (${this.#address}: ${sanitizedMessage(cause)})`,
        { cause, condition: cause instanceof NoAnswerError ? 'slow' : conditionOf(cause) },
      );
    }
  }

  /** @throws JournalError */
  async listen(channel: string, notice: () => void): Promise<void> {
    this.#client.on('notification', notice);
    await this.run('reads', { text: `LISTEN ${pg.escapeIdentifier(channel)}` });
  }

  async #withTimeout<T>(limitMs: number, work: Promise<T>): Promise<T> {
    const late = Promise.withResolvers<never>();
    // Defer the rejection: after an event loop stall, the response may have arrived but not been read yet.
    const cancel = afterRunning(limitMs, () =>
      setImmediate(late.reject, new NoAnswerError(`no answer within ${limitMs} ms`)),
    );
    try {
      return await Promise.race([work, late.promise]);
    } finally {
      cancel();
    }
  }

  /** Sends a termination message, which keeps errors out of the server's log, and closes without waiting. */
  close(): void {
    if (!this.isOpen) return;
    void Promise.allSettled([this.#client.end()]);
    this.#socket.destroy();
  }
}

/** @throws JournalError */
async function readCredentials({ passwordFile: file, tls }: DatabaseSettings) {
  try {
    const text = file === undefined ? '' : await readText(file);
    return { password: text.replace(/\n+$/, ''), tlsFor: tls && (await readTls(tls)) };
  } catch (cause) {
    throw new JournalError(
      'away',
      `cannot load the credentials for the shared database: ${sanitizedMessage(cause)}`,
      { cause },
    );
  }
}

async function readTls(tls: TlsSettings): Promise<(host: string) => ConnectionOptions> {
  const { caFile, serverName, skipsNameCheck, client } = tls;
  // Cloud SQL's common name, PROJECT:INSTANCE, is not a host name, so Node never matches it.
  const isInstanceName = serverName?.includes(':') === true && isIP(serverName) === 0;
  const ca = caFile && (await readPemFile(caFile));
  // Node would trust its default roots instead of an empty file.
  if (ca?.includes('CERTIFICATE-----') === false) throw new Error(`${caFile} contains no PEM certificate`);
  const pair = client && {
    cert: await readPemFile(client.certificateFile),
    key: await readPemFile(client.keyFile),
  };
  try {
    const secureContext = createSecureContext({ ca, ...pair });
    return (host) => ({
      secureContext,
      rejectUnauthorized: true,
      checkServerIdentity: (_, certificate) =>
        skipsNameCheck === true || (isInstanceName && certificate.subject?.CN === serverName)
          ? undefined
          : checkServerIdentity(serverName ?? host, certificate),
    });
  } catch (cause) {
    throw new Error(
      `${client?.certificateFile} and ${client?.keyFile} are not a PEM certificate and its key: ${sanitizedMessage(cause)}`,
      { cause },
    );
  }
}

function sanitizedMessage(error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException;
  return sanitized(String(message || code));
}

/** Truncates and sanitises text that the server controls, because it reaches terminals and logs. */
export function sanitized(text: string): string {
  return text.slice(0, 300).replaceAll(/\p{C}/gu, ' ');
}
