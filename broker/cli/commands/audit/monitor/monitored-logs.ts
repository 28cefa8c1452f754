/** Resolves the monitor's options into the logs to watch, with the keys and the source of each. */

import type { Command } from 'commander';
import { logsServing } from '../../../../audit/tlog/heads/origins.ts';
import type { MonitorOptions } from '../../../../audit/tlog/monitor/log-monitor.ts';
import { parseVerifierKey } from '../../../../audit/tlog/note.ts';
import type { PublishedLog } from '../../../../audit/tlog/published.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { logFromBroker, logFromDirectory } from '../../../input/log-entries.ts';
import { type OriginsFlags, readOriginsOption } from '../../../input/origins.ts';
import { readTrustOptions, type TrustFlags } from '../../../input/witness-policy.ts';
import { type ConnectionFlags, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../../../shared/unused-options.ts';

interface LogFlags extends ConnectionFlags, TrustFlags, OriginsFlags {
  readonly broker: readonly string[];
  readonly directory: readonly string[];
}

/** `publish` asks a broker to sign a checkpoint now. A copy has none. */
export type Source = (
  use: (log: PublishedLog, publish?: () => Promise<unknown>) => Promise<void>,
) => Promise<void>;

export interface MonitoredLog extends Pick<MonitorOptions, 'origin' | 'keys' | 'witnessPolicy' | 'listed'> {
  readonly source: Source;
}

/** @throws CliError with exit code 2 for invalid options, or if a log that is in service has no source */
export async function monitoredLogs(
  context: CliContext,
  flags: LogFlags,
  command: Command,
): Promise<MonitoredLog[]> {
  const { verifierKeys = [], witnessPolicy } = await readTrustOptions(context, flags);
  const list = await readOriginsOption(context, flags);
  if (list !== undefined) rejectUnusedOptions(command, ['verifierKey'], 'the list of origins has the keys');
  const keys = (list?.logs.map(({ verifierKey }) => verifierKey) ?? verifierKeys).map(parseVerifierKey);
  if (keys.length === 0)
    throw new CliError(
      EXIT.usage,
      "a monitor needs the log's verifier key, and does not trust the broker to supply it",
      {
        advice: `give --origins, or --verifier-key; ${lastmile`audit verifier-key`} shows it`,
      },
    );
  const origins = [...new Set(keys.map(({ name }) => name))];
  if (flags.broker.length > 0) rejectUnusedOptions(command, ['as', 'control'], '--broker names the profile');
  else if (flags.directory.length > 0)
    rejectConnectionOptions(command, '--directory does not contact a broker');
  const sources = sourcesOf(context, flags, origins);
  const now = new Date().toISOString();
  const needed =
    list === undefined ? origins : logsServing(list, now, list.expires).map(({ origin }) => origin);
  const unwatched = needed.filter((origin) => !sources.has(origin));
  if (unwatched.length > 0 || sources.size === 0)
    throw new CliError(EXIT.usage, `no source is given for ${unwatched.join(', ') || 'any log'}`, {
      advice: 'give --broker ORIGIN=PROFILE or --directory ORIGIN=DIR for each log',
    });
  return [...sources].map(([origin, source]) => ({
    origin,
    source,
    witnessPolicy,
    keys: keys.filter(({ name }) => name === origin),
    listed: list && { ...list.logs.find((log) => log.origin === origin), expires: list.expires },
  }));
}

function sourcesOf(context: CliContext, flags: LogFlags, origins: readonly string[]): Map<string, Source> {
  const sources = new Map<string, Source>();
  const only = origins.length === 1 ? origins[0] : undefined;
  const broker =
    (connection: ConnectionFlags): Source =>
    (use) =>
      withControlClient(context, connection, (client) =>
        use(logFromBroker(client), () => client.audit('GetCheckpoint', { fresh: true })),
      );
  const add = (given: string, sourceAt: (place: string) => Source): void => {
    const named = origins.find((origin) => given.startsWith(`${origin}=`));
    const origin = named ?? only;
    if (origin === undefined)
      throw new CliError(EXIT.usage, `\`${given}\` does not begin with ORIGIN=`, {
        advice: `the origins are ${origins.join(', ')}`,
      });
    if (sources.has(origin)) throw new CliError(EXIT.usage, `${origin} is given twice`);
    sources.set(origin, sourceAt(named === undefined ? given : given.slice(named.length + 1)));
  };
  for (const given of flags.broker) add(given, (profile) => broker({ ...flags, as: profile }));
  for (const given of flags.directory)
    add(given, (directory) => (use) => use(logFromDirectory(context, directory)));
  if (sources.size === 0 && only !== undefined) sources.set(only, broker(flags));
  return sources;
}
