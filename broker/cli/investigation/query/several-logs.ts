/** Opens several audit logs for one query, as selected by `--also` and the client profile's `controls`. */

import { type Command, Option } from 'commander';
import { recordedMembers } from '../../../audit/query/cluster-members.ts';
import { mergedLog, unqueriedOrigins } from '../../../audit/query/multi-log.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect } from '../../input/arguments.ts';
import { logFromDirectory } from '../../input/log-entries.ts';
import { flagsForOtherBroker, listedBrokers } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { isDenial } from '../../shared/denied-request.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { type ArchiveFlags, type LogSource, withArchives } from './archived-log.ts';
import { withCluster } from './cluster.ts';
import { type Broker, type ClusterClient, clusterClient } from './cluster-client.ts';
import { BACKUP_MARKER, logWithUnpublished, originIn, verifiedRoots } from './dead-log.ts';
import { type LogFlags, withQueryableLog, withRetainedLog } from './open-log.ts';

export interface MultiLogFlags extends LogFlags, ArchiveFlags {
  readonly also: readonly string[];
}

export interface OpenLog extends LogSource {
  /** True for a copy of a former member's log, if one is recorded as final. */
  readonly isFinal?: boolean;
}

export function alsoOption(): Option {
  return new Option(
    '--also <log>',
    "another log to include, such as another broker's or one from before a restore: host:port of a control listener, a client profile, or a directory (must contain a slash); repeatable",
  )
    .argParser(collect)
    .default([], 'none');
}

export function readsSeveralLogs(context: CliContext, flags: MultiLogFlags): boolean {
  return flags.also.length > 0 || listedBrokers(context, flags).length > 0;
}

/**
 * `client` is undefined if the first log is a copy.
 * @throws CliError if a log is named twice, or as `withQueryableLog` does
 */
export function withQueryableLogs<T>(
  context: CliContext,
  flags: MultiLogFlags,
  command: Command,
  ask: (logs: readonly OpenLog[], client: ClusterClient | undefined) => Promise<T>,
): Promise<T> {
  const connection = { ...flags, directory: undefined, index: undefined };
  const others = flags.also.map((name) =>
    name.includes('/') ? { ...connection, directory: name } : flagsForOtherBroker(connection, name),
  );
  const listed = listedBrokers(context, flags);
  // A copy may stand in for a member that the profile does not list. That member's own log replaces it.
  const isReadLive = (same: OpenLog | undefined, client: ControlClient | undefined): boolean =>
    same?.address !== undefined &&
    (client !== undefined || ![...listed, ...flags.also].includes(same.address));
  const open = async (logs: readonly OpenLog[], [next, ...rest]: readonly LogFlags[]): Promise<T> => {
    if (next === undefined) {
      const { client, unread } = logs[0]!;
      const brokers = logs.filter((one): one is Broker => one.client !== undefined);
      const all = client && (unread || brokers.length > 1) ? clusterClient(brokers, unread ?? []) : client;
      return withArchives(context, logs, flags, (whole) => ask(whole, all));
    }
    const { directory } = next;
    // Check for unused options only on the first log: an option that a later log ignores may be meant for it.
    const checked = logs.length === 0 ? command : undefined;
    const copy = directory === undefined ? undefined : await openCopyOf(context, directory, logs);
    return withRetainedLog(
      context,
      { ...next, files: copy?.files },
      checked,
      async (log, client, omitted) => {
        const { origin } = copy ?? (await log.page({}, { before: 0, limit: 1 }));
        const name = origin || (flags.also.at(-rest.length - 1) ?? directory ?? 'the first');
        const same = logs.find((other) => other.origin === name);
        if (isReadLive(same, client)) return open(logs, rest);
        if (same)
          throw new CliError(EXIT.usage, `the log of ${name} is named twice: its entries would count twice`);
        return open(
          [...logs, { isBackup: false, ...copy, origin: name, log, client, directory, omitted }],
          rest,
        );
      },
    );
  };
  if (listed.length === 0) return open([], [flags, ...others]);
  if (flags.index !== undefined) rejectUnusedOptions(command, ['index'], 'each broker uses its own index');
  // A broker that `--also` adds is not missing from the cluster.
  const addresses = flags.also.filter((name) => !name.includes('/') && name.includes(':'));
  const remaining = others.filter((_, i) => !addresses.includes(flags.also[i]!));
  return withCluster(context, flags, ({ brokers }) => open(brokers, remaining), addresses);
}

/** Like `withQueryableLog`, but merges the logs of `--also` and of the brokers in the client profile's `controls`. */
export function withClusterLog<T>(
  context: CliContext,
  flags: MultiLogFlags,
  command: Command,
  ask: Parameters<typeof withQueryableLog<T>>[3],
): Promise<T> {
  if (!readsSeveralLogs(context, flags)) return withQueryableLog(context, flags, command, ask);
  return withQueryableLogs(context, flags, command, async (logs) => {
    const omitted = logs.flatMap((one) => one.omitted ?? []);
    return await ask(mergedLog(await withUnreadPeers(logs)), logs[0]?.client, omitted);
  });
}

/** A merged log reports no `otherOrigins`, so its first log names them, as it does with `controls`. */
async function withUnreadPeers(logs: readonly OpenLog[]): Promise<readonly OpenLog[]> {
  const [first, ...others] = logs;
  if (first === undefined || first.unread !== undefined) return logs;
  const pages = await Promise.all(logs.map(({ log }) => log.page({}, { before: 0, limit: 1 })));
  const origins = logs.map(({ origin }) => origin);
  const unread = unqueriedOrigins(origins, pages).map(
    (origin) => `${origin} is missing: name it with --also`,
  );
  return [{ ...first, unread }, ...others];
}

/** A former member's final log includes the entries that it had not published when it crashed. */
async function openCopyOf(context: CliContext, directory: string, earlier: readonly OpenLog[]) {
  const published = logFromDirectory(context, directory);
  const origin = await originIn(context, directory);
  const isBackup = (await published.read(BACKUP_MARKER)) !== undefined;
  const members = await recordedMembers(earlier, {}).catch((error: unknown) =>
    isDenial(error) ? undefined : Promise.reject(error),
  );
  const isFinal = origin !== undefined && Boolean(members?.former.get(origin)?.finalRoot);
  const files = isFinal ? await logWithUnpublished(context, directory, origin) : published;
  return { origin, isBackup, isFinal, files, verifiedRootAt: verifiedRoots(files) };
}
