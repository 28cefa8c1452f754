/** Reads a YubiHSM 2's serial, audit options and log through Yubico's `yubihsm-shell`. It changes nothing on the device. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { CliError, EXIT } from '../../../../../common/errors/cli-error.ts';
import { ENTRY_BYTES, type LogEntry, parseEntry } from './device-log.ts';

interface ShellSettings {
  readonly connector: string;
  readonly cacert: string | undefined;
  readonly authKey: number;
  readonly passwordFile: string;
  readonly timeoutMs: number;
  /** The value of `PATH`. */
  readonly searchPath: string | undefined;
}

export interface DeviceReading {
  /** Padded as the PKCS#11 module pads it. */
  readonly serial: string;
  /** The `command-audit` level of each command. */
  readonly levels: ReadonlyMap<number, number>;
  /** Oldest first. */
  readonly ring: readonly LogEntry[];
}

interface ShellFailure {
  readonly code?: string | number;
  readonly killed?: boolean;
  readonly stderr?: string;
}

export const SETUP_PAGE = 'docs/hsm/yubihsm.md#detect-direct-use';
const SHELL = 'yubihsm-shell';
/** The tool exits with 1 for every failure, so only its messages tell a refusal from an outage. */
const REFUSED_LOGIN =
  /^Failed to create session: (?:Message encryption|Unable to (?:verify|authenticate)|Object not found)/m;
const REFUSED_COMMAND = /Wrong permissions for operation/;
const LOG_FULL = /Log buffer is full and forced audit is set/;

/** @throws CliError with `EXIT.usage` if a retry cannot help, or else with `EXIT.unreachable` */
export async function readDevice(settings: ShellSettings): Promise<DeviceReading> {
  const actions = [
    '--action=get-device-info',
    '--action=get-option',
    '--opt-name=command-audit',
    '--action=get-logs',
  ];
  return parseOutput(await runShell(settings, actions));
}

/** Returns the level of `force-audit`. The tool reads one option in each run. @throws CliError as `readDevice` does */
export async function readForceAudit(settings: ShellSettings): Promise<number> {
  const stdout = await runShell(settings, ['--action=get-option', '--opt-name=force-audit']);
  const level = /^Option value is: 0([012])$/m.exec(stdout)?.[1];
  if (level === undefined) throw unrecognised();
  return Number(level);
}

async function runShell(settings: ShellSettings, actions: readonly string[]): Promise<string> {
  const { connector, cacert, authKey, passwordFile, timeoutMs, searchPath } = settings;
  const args = [
    `--connector=${connector}`,
    ...(cacert === undefined ? [] : [`--cacert=${cacert}`]),
    `--authkey=${authKey}`,
    `--password=file:${passwordFile}`,
    ...actions,
    '--outformat=hex',
  ];
  // Other variables could send the session to a proxy, or make the tool print its keys.
  const env = { PATH: searchPath, LC_ALL: 'C' };
  const { stdout } = await promisify(execFile)(SHELL, args, { env, timeout: timeoutMs }).catch(
    (failure: ShellFailure) => {
      throw explain(failure, settings);
    },
  );
  return stdout;
}

function explain({ code, killed, stderr = '' }: ShellFailure, settings: ShellSettings): CliError {
  const key = `authentication key ${settings.authKey}`;
  const advice = `see ${SETUP_PAGE}`;
  if (code === 'ENOENT') {
    return new CliError(EXIT.usage, `${SHELL} is not installed, or not in PATH`, { advice });
  }
  // Never retry this: each failed login can occupy one of the device's 16 sessions, which the broker needs.
  if (REFUSED_LOGIN.test(stderr)) {
    return new CliError(EXIT.usage, `the device has no ${key} with this password`, { advice });
  }
  if (REFUSED_COMMAND.test(stderr)) {
    return new CliError(EXIT.usage, `${key} needs the capabilities get-log-entries and get-option`, {
      advice,
    });
  }
  if (LOG_FULL.test(stderr)) {
    return new CliError(EXIT.usage, 'the device has stopped, because force-audit is on and its log is full', {
      advice,
    });
  }
  if (killed === true) return new CliError(EXIT.unreachable, 'the device did not answer in time');
  const [cause = `it ended with ${code}`] = /^(?:Failed|Unable).*/m.exec(stderr) ?? [];
  return new CliError(EXIT.unreachable, `${SHELL} cannot read the device: ${cause}`);
}

function parseOutput(stdout: string): DeviceReading {
  const serial = /^Serial number:\s+(\d+)$/m.exec(stdout)?.[1];
  const option = /^Option value is: ((?:[0-9a-f]{4})+)$/m.exec(stdout)?.[1];
  // The log starts with the counts of unlogged boots and logins, which are not key uses.
  const log = /^[0-9a-f]{8}((?:[0-9a-f]{64})*)$/m.exec(stdout)?.[1];
  if (serial === undefined || option === undefined || log === undefined) throw unrecognised();
  return {
    serial: serial.padStart(8, '0'),
    levels: new Map(chunks(option, 2).map((pair) => [pair.readUInt8(0), pair.readUInt8(1)])),
    ring: chunks(log, ENTRY_BYTES).map(parseEntry),
  };
}

function unrecognised(): CliError {
  return new CliError(EXIT.usage, `${SHELL} printed output that Lastmile does not recognise`, {
    advice: 'use the version that docs/hsm/yubihsm.md names',
  });
}

function chunks(hex: string, size: number): Buffer[] {
  const bytes = Buffer.from(hex, 'hex');
  return Array.from({ length: bytes.length / size }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
}
