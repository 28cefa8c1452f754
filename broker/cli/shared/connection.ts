/** Connects a command to the broker, using a client profile or command-line options. */

import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { basename, isAbsolute, join, resolve } from 'node:path';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import { withdrawOnCancel } from '../../client/cancellation.ts';
import type { LastmileClient } from '../../client/client.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { profileNames, readProfileFile, requireAccess } from '../../client/profile/profile-file.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { ConnectOptions } from '../../client/transport/transport.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { readPemFileSync } from '../../common/text/read-file.ts';
import { resolvePemSource } from '../../common/text/secret-path.ts';
import { instanceOption, jsonOption } from './common-options.ts';
import type { CliContext } from './context.ts';
import { printable } from './output.ts';
import { textsIn } from './output-guard.ts';
import {
  asUsageError,
  identityOf,
  type Profile,
  requireProfileField,
  validateClientProfile,
} from './profile.ts';
import { CONNECTION_GROUP } from './secret-options.ts';

export interface ConnectionFlags {
  readonly instance: string;
  readonly as?: string;
  readonly target?: string;
  readonly control?: string;
  readonly brokerId?: string;
  readonly certificate?: string;
  readonly privateKey?: string;
  readonly trustBundle?: string;
  readonly statement?: readonly string[];
  readonly statementSubject?: string;
  /** Milliseconds. */
  readonly timeout: number;
  readonly json?: boolean;
}

const OPERATOR = 'operator';
const AUDITOR = 'auditor';
const BACKUP = 'backup';
/** Fewer retries than a service would make, because a person is waiting. */
export const CLI_ATTEMPTS = 5;

export function withConnection(command: Command, context: CliContext, timeoutSeconds = 5): Command {
  const options = [
    instanceOption(context),
    new Option('--as <name>', 'client profile to use: client/<name>.json in the instance directory'),
    new Option('--target <host:port>', 'address of the workload listener'),
    new Option('--control <host:port>', 'address of the control listener, for operators and auditors'),
    new Option('--broker-id <spiffe-id>', "the broker's SPIFFE ID"),
    new Option('--certificate <file>', 'client X.509-SVID (PEM, leaf first)'),
    new Option('--private-key <file>', 'client private key (PEM)'),
    new Option('--trust-bundle <file>', 'CA certificates of the trust domain (PEM)'),
    timeoutOption(timeoutSeconds),
  ];
  // Added first, so that the help lists the command's own options above the connection options.
  command.addOption(jsonOption());
  for (const option of options) command.addOption(option.helpGroup(CONNECTION_GROUP));
  return command;
}

export function timeoutOption(defaultSeconds: number): Option {
  return new Option('--timeout <seconds>', 'how long to wait for a response')
    .env('LASTMILE_TIMEOUT')
    .argParser(seconds)
    .default(defaultSeconds * 1000, String(defaultSeconds));
}

function seconds(text: string): number {
  const value = /^\d{1,4}(?:\.\d{1,3})?$/.test(text) ? Number(text) : Number.NaN;
  if (!(value > 0 && value <= 3600))
    throw new InvalidArgumentError('Give a number of seconds above 0 and at most 3600.');
  return Math.round(value * 1000);
}

export async function withWorkloadClient<T>(
  context: CliContext,
  flags: ConnectionFlags,
  use: (client: LastmileClient) => Promise<T>,
  more?: (options: ConnectOptions) => Partial<ConnectOptions>,
): Promise<T> {
  // Import lazily. `serve` also loads this module, and the broker process must not load gRPC.
  const { LastmileClient } = await import('../../client/client.ts');
  const { openTransport } = await import('../../client/identity/open.ts');
  const name = flags.as ?? context.env.LASTMILE_AS;
  return await withCallerType(
    name === OPERATOR || name === AUDITOR ? 'operator-as-workload' : 'workload',
    async () => {
      const options = connectOptions(context, flags, 'target');
      await using client = new LastmileClient(await openTransport({ ...options, ...more?.(options) }));
      const finish = withdrawOnCancel(client, (line) => context.stderr.write(`${printable(line)}\n`));
      try {
        return await use(client);
      } finally {
        await finish();
      }
    },
  );
}

/** Returns each broker that `--target` or the client profile names. */
export function workloadTargets(context: CliContext, flags: ConnectionFlags): string[] {
  const targets = flags.target ?? requireProfileField(readProfile(context, flags, 'target'), 'target');
  return targets.split(/, */);
}

/** Selects the hint for a failure. Hints about key use would mislead operators, auditors and approvers. */
export type CliCallerType = 'workload' | 'operator' | 'operator-as-workload' | 'login';

const callerTypes = new WeakMap<LastmileError, CliCallerType>();

export function callerTypeOf(error: LastmileError): CliCallerType {
  return callerTypes.get(error) ?? 'workload';
}

export async function withCallerType<T>(callerType: CliCallerType, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof LastmileError) callerTypes.set(error, callerType);
    throw error;
  }
}

/** Runs `run`, and marks any LastmileError from it as the failure of an operator, auditor or approver. */
export function asOperator<T>(run: () => Promise<T>): Promise<T> {
  return withCallerType('operator', run);
}

export async function withControlClient<T>(
  context: CliContext,
  flags: ConnectionFlags,
  use: (client: ControlClient) => Promise<T>,
): Promise<T> {
  return await asOperator(async () => {
    await using client = await openControlClient(context, flags);
    return await use(client);
  });
}

/** The caller closes the client. */
export async function openControlClient(context: CliContext, flags: ConnectionFlags): Promise<ControlClient> {
  const connect = context.connectControl ?? (await import('../../client/control-client.ts')).connectControl;
  const client = await connect(connectOptions(context, flags, 'control'));
  client.onConfirmation = context.onConfirmation;
  client.onCaveat = context.onCaveat;
  client.onStaleness = context.onStaleness;
  client.onResponse = context.onResponse;
  return client;
}

/** True if the selected client profile sends evidence, which only the workload listener accepts. */
export function attests(context: CliContext, flags: ConnectionFlags): boolean {
  if ((flags.as ?? context.env.LASTMILE_AS) === undefined || flags.certificate !== undefined) return false;
  const { evidence, onBehalfOf } = readProfile(context, flags, 'target');
  return (evidence ?? onBehalfOf) !== undefined;
}

/** Returns the client profile's `controls`, or nothing if `--control` or `--directory` selects one log. */
export function listedBrokers(
  context: CliContext,
  flags: ConnectionFlags & { readonly directory?: string | undefined },
): readonly string[] {
  if ((flags.control ?? flags.directory) !== undefined) return [];
  return [...new Set(readProfile(context, flags, 'control').controls)];
}

/** Returns the flags for an additional broker. `name` is its control listener's `host:port`, or a client profile. */
export function flagsForOtherBroker(flags: ConnectionFlags, name: string): ConnectionFlags {
  const { instance, timeout } = flags;
  return name.includes(':') ? { ...flags, control: name } : { instance, timeout, as: name };
}

/** Merges the flags over the client profile. Reads no profile if the flags are complete and `--as` is absent. */
export function selectedProfile(
  context: CliContext,
  flags: ConnectionFlags,
  listener: 'target' | 'control',
): Profile {
  const given = {
    [listener]: flags[listener],
    brokerId: flags.brokerId,
    certificate: fromCwd(context, flags.certificate),
    key: fromCwd(context, flags.privateKey),
    trustBundle: fromCwd(context, flags.trustBundle),
  };
  const isComplete = flags.as === undefined && Object.values(given).every((value) => value !== undefined);
  return {
    ...(isComplete ? { file: 'the command line' } : readProfile(context, flags, listener)),
    ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined)),
  };
}

export function connectOptions(
  context: CliContext,
  flags: ConnectionFlags,
  listener: 'target' | 'control',
): ConnectOptions {
  requireOwnAddress(flags, listener);
  const profile = selectedProfile(context, flags, listener);
  if (profile.login !== undefined && flags.certificate === undefined) checkLogin(profile, listener);
  if (listener === 'control' && (profile.evidence ?? profile.onBehalfOf) !== undefined) {
    throw new CliError(EXIT.usage, `${profile.file}: \`evidence\` and \`onBehalfOf\` are for workloads`, {
      advice:
        'operators, auditors and approvers authenticate only with an X.509-SVID: select such a profile with --as',
    });
  }
  return {
    target: requireProfileField(profile, listener),
    brokerId: requireProfileField(profile, 'brokerId'),
    ...identityOf(profile),
    ...(listener === 'target' && {
      statements:
        flags.statement?.map((file) => resolve(context.cwd, file)).concat(profile.statements ?? []) ??
        profile.statements,
      statementSubject: flags.statementSubject ?? profile.statementSubject,
    }),
    env: context.env,
    deadlineMs: flags.timeout,
    maxAttempts: CLI_ATTEMPTS,
  };
}

/** Ignoring the only address that was given would send the command to the client profile's broker instead. */
function requireOwnAddress(flags: ConnectionFlags, listener: 'target' | 'control'): void {
  const other = listener === 'target' ? 'control' : 'target';
  if (flags[other] === undefined || flags[listener] !== undefined) return;
  const whose = listener === 'target' ? 'workloads' : 'operators, auditors and approvers';
  throw new CliError(EXIT.usage, `--${other} would have no effect: this command is for ${whose}`, {
    advice: `give the broker's address with --${listener}, or remove --${other} to use the client profile's`,
  });
}

/** Returns the certificate file if the selected client profile is a person's login. @throws CliError if it has expired */
export function loginCertificate(context: CliContext, flags: ConnectionFlags): string | undefined {
  if (flags.certificate !== undefined) return undefined;
  const profile = readProfile(context, flags, 'target');
  if (profile.login === undefined) return undefined;
  checkLogin(profile, 'control');
  return profile.certificate;
}

function checkLogin({ file, certificate = '' }: Profile, listener: 'target' | 'control'): void {
  if (listener === 'target')
    throw new CliError(EXIT.usage, `${file} is a person's login: select a workload with --as`);
  const advice = `log in with ${lastmile`login --as ${basename(file, '.json')}`}`;
  let expiry: Date;
  try {
    expiry = new X509Certificate(readPemFileSync(certificate)).validToDate;
  } catch (cause) {
    throw new CliError(EXIT.failed, 'you are not logged in', { advice, cause });
  }
  if (expiry.getTime() <= Date.now())
    throw new CliError(EXIT.failed, `your login expired at ${expiry.toISOString()}`, { advice });
}

function fromCwd(context: CliContext, file: string | undefined): string | undefined {
  return file === undefined ? undefined : resolvePemSource(context.cwd, file);
}

export function readProfile(
  context: CliContext,
  flags: ConnectionFlags,
  listener: 'target' | 'control',
): Profile {
  const instance = resolve(context.cwd, flags.instance);
  const name = flags.as ?? context.env.LASTMILE_AS ?? defaultProfile(instance, listener);
  const advice = existsSync(join(instance, 'lastmile.yaml')) ? NO_PROFILE : NO_INSTANCE;
  const { file, json } = asUsageError(() => readProfileFile(instance, name, advice));
  const profile = validateClientProfile(json, file, instance);
  for (const path of textsIn(profile).filter(isAbsolute)) {
    context.outputs?.addInput(path, 'a file of the client profile');
  }
  return profile;
}

const NO_PROFILE = `create the profile with ${lastmile`client add NAME --role ROLE`}, select another instance with --instance, or give all connection options`;
const NO_INSTANCE = `create an instance with ${lastmile`init`}, select one with --instance, or give all connection options`;

/** Picks a profile only if there is exactly one, to avoid acting as the wrong workload. */
function defaultProfile(instance: string, listener: 'target' | 'control'): string {
  if (listener === 'control') return OPERATOR;
  asUsageError(() => requireAccess(resolve(instance, 'client')));
  const workloads = profileNames(instance).filter((name) => name !== OPERATOR && name !== AUDITOR);
  if (workloads.length === 1) return workloads[0]!;
  // Setting up the backup timer must not change what a command without --as does.
  const [only, ...others] = workloads.filter((name) => name !== BACKUP);
  if (only !== undefined && others.length === 0) return only;
  throw new CliError(EXIT.usage, 'no client profile selected: choose one with --as', {
    advice: workloads.length === 0 ? NO_INSTANCE : `profiles of this instance: ${workloads.join(', ')}`,
  });
}
