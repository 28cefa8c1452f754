/** Implements `lastmile audit monitor`, which checks audit logs from another machine without trusting their brokers. */

import { resolve } from 'node:path';
import { type Command, InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../../../policy/names/duration.ts';
import { kindsOf } from '../../../../audit/tlog/monitor/alarms.ts';
import { LogMonitor } from '../../../../audit/tlog/monitor/log-monitor.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { repeatable, seconds } from '../../../input/arguments.ts';
import { ORIGINS } from '../../../input/origins.ts';
import { verifierKeyOptions } from '../../../input/verifier-key.ts';
import { WITNESS_POLICY } from '../../../input/witness-policy.ts';
import { OWN_CONNECTIONS } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { ConnectionFlags } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { json, printable, write } from '../../../shared/output.ts';
import { rejectUnusedOptions } from '../../../shared/unused-options.ts';
import { MonitorStore } from './monitor-store.ts';
import { type MonitoredLog, monitoredLogs } from './monitored-logs.ts';
import { type MonitorEvent, watch } from './watch.ts';

const OPTIONS = {
  '--state <file>': {
    help: "file that stores the monitor's verified state; created if missing",
    required: true,
  },
  ...verifierKeyOptions('verifier key of a log, or @FILE; repeatable'),
  ...ORIGINS,
  ...WITNESS_POLICY,
  '--broker <origin=profile>': repeatable("read this log through that client profile's broker"),
  '--directory <origin=dir>': repeatable('read this log from a copy; origin= is optional for a single log'),
  '--interval <duration>': {
    help: "time between checks; match the brokers' audit.checkpoint_interval",
    parse: milliseconds,
    default: 1000,
    defaultText: '1s',
  },
  '--grace <duration>': {
    help: 'time allowed for cosignatures to arrive; default: the interval',
    parse: milliseconds,
  },
  '--max-silence <duration>': {
    help: "maximum time without a new entry; default: the broker's audit.heads_interval",
    parse: seconds,
  },
  '--once': 'check new entries once and exit',
  '--acknowledge <origin>': { help: "clear this log's persistent alarms and exit", conflicts: ['forget'] },
  '--forget <origin>': "delete this log's state and exit, so that the next run accepts its current history",
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

export function addAuditMonitor(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('monitor', {
    summary: 'verify logs continuously and raise alarms',
    description:
      'Verify audit logs continuously from another machine, recomputing the Merkle tree and the per-subject chains and chain heads. Raises alarms for omitted or misdated entries, forks, rollbacks, silent brokers and missing witness cosignatures. Prints one line per event, also with --json. With --once, exit code 4 if an alarm is active.',
    options: OPTIONS,
    examples: [
      'lastmile audit monitor --state monitor.db --as auditor --verifier-key @log.vkey',
      'lastmile audit monitor --state monitor.db --origins origins.txt --origins-key @origins.vkey --broker example.org/a=auditor-a --directory example.org/b=/mnt/b --once',
    ],
    connection: OWN_CONNECTIONS,
    async prepare({ flags, command }) {
      if ((flags.acknowledge ?? flags.forget) === undefined) {
        return await monitoredLogs(context, flags, command);
      }
      const own = ['state', 'json', 'acknowledge', 'forget'];
      const others = command.options
        .map((option) => option.attributeName())
        .filter((name) => !own.includes(name));
      rejectUnusedOptions(command, others, 'no log is read');
      return [];
    },
    async run(_, { flags, prepared: logs }) {
      const origin = flags.acknowledge ?? flags.forget;
      if (origin === undefined) return await follow(context, flags, logs);
      await clear(context, flags, origin);
      return [];
    },
    // `eventPrinter` has printed each event, because an alarm must appear before the state is saved.
    json: () => undefined,
    verdict(activeAlarms) {
      if (activeAlarms.length === 0) return;
      throw new CliError(EXIT.unverified, `active alarms: ${activeAlarms.join(', ')}`, {
        advice: 'keep the --state file; docs/guides/verify-audit-log.md explains each alarm',
      });
    },
  });
}

/** Returns the alarms that are active at the end. */
async function follow(context: CliContext, flags: Flags, logs: readonly MonitoredLog[]): Promise<string[]> {
  using store = new MonitorStore(resolve(context.cwd, flags.state));
  const { interval: intervalMs, grace: graceMs = intervalMs, once = false } = flags;
  const maxSilenceMs = flags.maxSilence && flags.maxSilence * 1000;
  const failed = new AbortController();
  // Watch each log independently, so that a hung broker does not delay the alarms of the others.
  const watches = logs.map(async ({ source, ...log }) => {
    try {
      const monitor = new LogMonitor({ ...log, graceMs, maxSilenceMs, now: Date.now }, store.get(log.origin));
      const save = () => store.put(log.origin, monitor.state);
      await watch(
        {
          monitor,
          source,
          save,
          onEvent: eventPrinter(context, flags, log.origin),
          intervalMs,
          graceMs,
          once,
        },
        failed.signal,
      );
      return kindsOf(monitor.alarms).map((kind) => `${kind} (${log.origin})`);
    } catch (error) {
      failed.abort(error);
      return [];
    }
  });
  const activeAlarms = (await Promise.all(watches)).flat();
  failed.signal.throwIfAborted();
  return activeAlarms;
}

async function clear(context: CliContext, flags: Flags, origin: string): Promise<void> {
  using store = new MonitorStore(resolve(context.cwd, flags.state));
  const state = store.get(origin);
  if (state === undefined) throw new CliError(EXIT.usage, `${flags.state} has no state for ${origin}`);
  const tell = eventPrinter(context, flags, origin);
  for (const alarm of state.alarms) await tell({ event: 'acknowledged', ...alarm });
  if (flags.forget === undefined) return store.put(origin, { ...state, alarms: [] });
  await tell({ event: 'forgotten', checkpoint: state.checkpoint });
  store.remove(origin);
}

function eventPrinter(
  context: CliContext,
  flags: Flags,
  origin: string,
): (event: MonitorEvent) => Promise<void> {
  return (event) => {
    const time = new Date().toISOString();
    const line =
      flags.json === true
        ? json({ time, origin, ...event }).replace(/\n */g, '')
        : printable(`${time} ${origin} ${eventText(event)}`);
    return write(context.stdout, `${line}\n`);
  };
}

function eventText(item: MonitorEvent): string {
  if (item.event === 'forgotten') return 'forgotten: the next run reads it from its beginning';
  if (item.event === 'cleared') return `cleared ${item.kind}`;
  if (item.event !== 'checked')
    return `${item.event === 'alarm' ? 'ALARM' : item.event} ${item.kind}: ${item.message}`;
  const { entries, unread, witnessed, subjects, commitments, alarms } = item;
  const pruned = unread === 0 ? '' : `, ${unread} pruned and not read`;
  const activeAlarms = alarms.length === 0 ? 'no alarm' : `alarms: ${alarms.join(', ')}`;
  return `checked ${entries} entries (${witnessed} known as witnessed${pruned}), ${subjects} subjects, ${commitments} log.heads; ${activeAlarms}`;
}

function milliseconds(text: string): number {
  const value = parseDuration(text) ?? 0;
  if (value < 100 || value > 86_400_000) throw new InvalidArgumentError('Give 100ms to 1d, such as 5s.');
  return value;
}
