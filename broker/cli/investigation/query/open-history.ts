/** Opens the audit history that a command's options select: brokers, copies of logs, and their archives. */

import type { Command } from 'commander';
import { History } from '../../../audit/history/history.ts';
import { recordedMembers } from '../../../audit/query/cluster-members.ts';
import { intercepted, withOrigin } from '../../../audit/query/multi-log.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { restrictionCheck } from '../../../evidence/query/broker-restrictions.ts';
import { type Broker, type ClusterClient, clusterClient } from '../../../evidence/query/cluster-client.ts';
import type { OpenHistory, OpenLog } from '../../../evidence/query/open-log.ts';
import { isDenial } from '../../../evidence/shared/denied-request.ts';
import { repeatable } from '../../input/arguments.ts';
import { logFromBroker, logFromDirectory, toLogReadError } from '../../input/log-entries.ts';
import type { Connection } from '../../runner/connections.ts';
import {
  flagsForOtherBroker,
  listedBrokers,
  withConnection,
  withControlClient,
} from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../../shared/unused-options.ts';
import { type ArchiveFlags, withArchives } from './archived-log.ts';
import { brokerQueries } from './broker-queries.ts';
import { type Cluster, withCluster } from './cluster.ts';

export interface HistoryFlags extends ArchiveFlags {
  readonly directory?: string | undefined;
  readonly index?: string | undefined;
  readonly also?: readonly string[];
}

function withLogOptions(command: Command, context: CliContext): Command {
  command
    .option('--directory <dir>', 'query a copy of the log instead of the broker; the copy is not verified')
    .option('--index <file>', "store the copy's index in this file, to speed up later queries");
  return withConnection(command, context, 30);
}

export const ALSO = {
  '--also <log>': repeatable(
    "another log to include, such as another broker's or one from before a restore: host:port of a control listener, a client profile, or a directory (must contain a slash); repeatable",
  ),
};

/** Reads the logs of the client profile's brokers, or a copy that `--directory` names. */
export const HISTORY: Connection<HistoryFlags, OpenHistory> = {
  addOptions: withLogOptions,
  open: (context, flags, use, command) => withHistory(context, flags, command, use),
};

/** Like `HISTORY`, for a command that needs a running broker. */
export const LIVE_HISTORY: Connection<HistoryFlags, OpenHistory> = { ...HISTORY, addOptions: withConnection };

/** For a command without `--directory`. */
export function clientOf({ client }: OpenHistory): ClusterClient {
  if (client === undefined) throw new TypeError("the first log is not a broker's");
  return client;
}

/** True if the user asks about one broker's log, and not about its cluster. */
export function selectsOneBroker({ control, also = [] }: HistoryFlags): boolean {
  return control !== undefined && also.length === 0;
}

/** Checks only the first log, because an option that a later log ignores may be meant for that one. */
export function rejectUnusedLogOptions(command: Command, { directory, index }: HistoryFlags): void {
  if (directory !== undefined) rejectConnectionOptions(command, '--directory does not contact a broker');
  else if (index !== undefined) {
    rejectUnusedOptions(command, ['index'], 'without --directory the broker uses its own index');
  }
}

/** @throws CliError with exit code 2 if a log is named twice, 5 if its files are missing, or 4 if one is damaged */
export function withHistory<T>(
  context: CliContext,
  flags: HistoryFlags,
  command: Command | undefined,
  use: (opened: OpenHistory) => Promise<T>,
): Promise<T> {
  if (command !== undefined) rejectUnusedLogOptions(command, flags);
  const { also = [], archive = [] } = flags;
  const listed = listedBrokers(context, flags);
  // A broker that `--also` adds is not missing from the cluster.
  const addresses = also.filter((name) => listed.length > 0 && !name.includes('/') && name.includes(':'));
  const others = also.filter((name) => !addresses.includes(name));

  function openNext(logs: readonly OpenLog[], [name, ...rest]: readonly string[]): Promise<T> {
    if (name === undefined) return withArchives(context, logs, flags, (whole) => use(historyOf(whole)));
    return withLog(context, flagsFor(flags, name), logs, async (next) =>
      openNext(withAdded(logs, await withOrigin(next, name), [...listed, ...also]), rest),
    );
  }

  if (listed.length > 0) {
    return withCluster(
      context,
      flags,
      (cluster) => openNext(logsOfCluster(context, cluster), others),
      addresses,
    );
  }
  // A single broker is not asked for its origin, because the role may lack `Audit.Query`.
  const needsOrigin = also.length > 0 || archive.length > 0;
  return withLog(context, flags, [], async (first) =>
    openNext([needsOrigin ? await withOrigin(first) : first], others),
  );
}

/** @param name a value of `--also` */
function flagsFor(flags: HistoryFlags, name: string): HistoryFlags {
  const connection = { ...flags, directory: undefined, index: undefined };
  return name.includes('/') ? { ...connection, directory: name } : flagsForOtherBroker(connection, name);
}

/** A copy may stand in for a member whose address the user did not name. That member's own log replaces it. */
function withAdded(logs: readonly OpenLog[], next: OpenLog, named: readonly string[]): readonly OpenLog[] {
  const same = logs.find(({ origin }) => origin === next.origin);
  if (same === undefined) return [...logs, next];
  if (same.address !== undefined && (next.client !== undefined || !named.includes(same.address))) return logs;
  throw new CliError(EXIT.usage, `the log of ${next.origin} is named twice: its entries would count twice`);
}

function logOfBroker({ onProgress }: CliContext, client: ControlClient): Omit<OpenLog, 'origin'> {
  return {
    client,
    log: brokerQueries(client, onProgress),
    files: logFromBroker(client),
    checkRestrictions: restrictionCheck(client),
  };
}

function logsOfCluster(context: CliContext, { brokers, missing }: Cluster): OpenLog[] {
  return brokers.map((broker, i) => {
    const source = logOfBroker(context, broker.client);
    return intercepted({ ...broker, ...source, ...(i === 0 && { unread: missing }) }, withNamedError);
  });
}

/** Names a broker that fails partway through a read. */
function withNamedError<T>(origin: string, query: () => Promise<T>): Promise<T> {
  return query().catch((cause: unknown) => {
    if (!(cause instanceof LastmileError)) throw cause;
    const message = `${origin} was not read: ${cause.message}`;
    if (['POLICY_DENIED', 'REQUEST_INVALID'].includes(cause.reason)) throw Object.assign(cause, { message });
    throw new CliError(EXIT.incomplete, message, { cause });
  });
}

function historyOf(logs: readonly OpenLog[]): OpenHistory {
  const history = new History(logs);
  const brokers = logs.filter((one): one is OpenLog & Broker => one.client !== undefined);
  const { client, unread } = logs[0] ?? {};
  const isCluster = client !== undefined && (unread !== undefined || brokers.length > 1);
  return { history, brokers, client: isCluster ? clusterClient(brokers, unread ?? []) : client };
}

async function withLog<T>(
  context: CliContext,
  flags: HistoryFlags,
  earlier: readonly OpenLog[],
  use: (log: OpenLog) => Promise<T>,
): Promise<T> {
  if (flags.directory === undefined) {
    return await withControlClient(context, flags, (client) => {
      const source = logOfBroker(context, client);
      return use({ origin: '', ...source }).catch((error: unknown) =>
        Promise.reject(toLogReadError(error, source.files)),
      );
    });
  }
  // Loaded here, because a query of a broker needs no index of its own.
  const { Search } = await import('../../../audit/query/index/search.ts');
  const { withIndexedCopy } = await import('./log-copy.ts');
  const copy = await copyIn(context, flags.directory, earlier);
  return await withIndexedCopy(context, copy.files, flags.index, ({ index, source }, omitted) => {
    const log = Object.assign(new Search(index, source), { origin: copy.origin });
    return use({ ...copy, log, omitted });
  });
}

/** A former member's final log includes the entries that it had not published when it crashed. */
async function copyIn(context: CliContext, directory: string, earlier: readonly OpenLog[]) {
  const { BACKUP_MARKER, logWithUnpublished, originIn, verifiedRoots } = await import('./log-copy.ts');
  const published = logFromDirectory(context, directory);
  try {
    const origin = (await originIn(context, directory)) ?? '';
    const isBackup = (await published.read(BACKUP_MARKER)) !== undefined;
    const members = await recordedMembers(earlier, {}).catch((error: unknown) =>
      isDenial(error) ? undefined : Promise.reject(error),
    );
    const isFinal = Boolean(members?.former.get(origin)?.finalRoot);
    const files = isFinal ? await logWithUnpublished(context, directory, origin) : published;
    return { origin, directory, isBackup, isFinal, files, verifiedRootAt: verifiedRoots(files) };
  } catch (error) {
    throw toLogReadError(error, published);
  }
}
