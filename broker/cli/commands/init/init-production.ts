/** Defines and validates the options of `lastmile init --production`. */

import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { LOGINS } from '../../../../hsm-adapters/adapter.ts';
import { developmentInstance, PRODUCTION_INSTANCE } from '../../../client/default-instance.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect, port, positiveInteger } from '../../input/arguments.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { json, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import { type CaFlags, withCaOptions } from '../ca/authority/own-ca.ts';
import { parseEnvOptions } from '../doctor/doctor.ts';
import { OVERLAY_OPTIONS, type OverlayFlags } from './kubernetes-flags.ts';
import type { ProductionOptions, TokenAdvice } from './production-configuration.ts';
import type { InitOutcome } from './repeated-init.ts';
import { initTasks } from './tasks.ts';

const initOwnCa = lazy(async () => (await import('./init-own-ca.ts')).initWithOwnCa);
const initOverlay = lazy(async () => (await import('./init-overlay.ts')).initOverlay);

export interface ProductionFlags extends TokenAdvice, CaFlags, OverlayFlags {
  readonly ownCa?: boolean;
  readonly production?: boolean;
  readonly json?: boolean;
  readonly for?: 'systemd' | 'container' | 'kubernetes';
  readonly image?: string;
  readonly user?: string;
  readonly hsm: readonly string[];
  readonly metricsPort: number;
  readonly administrator?: string;
  readonly brokerId?: string;
  readonly certificate?: string;
  readonly privateKey?: string;
  readonly trustBundle?: string;
  readonly listen: string;
  readonly data: string;
  readonly module?: string;
  readonly profile: string;
  readonly label?: string;
  readonly serial?: string;
  readonly pinFile?: string;
  readonly env: readonly string[];
  readonly group: readonly string[];
  readonly device: readonly string[];
  readonly workloadsPort: number;
  readonly controlPort: number;
}

const OPTIONS = [
  new Option(
    '--own-ca',
    "test the token, create a bootstrap CA, and issue the broker's and the administrator's certificates; requires --pin-file, except for kubernetes, where it tests no token",
  ),
  new Option(
    '--for <platform>',
    'also generate a systemd drop-in, a container start script or a kustomize overlay',
  ).choices(['systemd', 'container', 'kubernetes']),
  new Option(
    '--image <name>',
    'Lastmile image that includes the PKCS#11 module (container and kubernetes only)',
  ),
  new Option(
    '--user <user>',
    'run every process as this unprivileged user id or account, which gives up isolation by user id; with --for kubernetes, `auto` lets the platform assign the id',
  ),
  new Option('--hsm <ip:port>', 'HSM address that the pod may connect to (kubernetes only; repeatable)')
    .argParser(collect)
    .default([], 'none'),
  ...OVERLAY_OPTIONS,
  new Option('--metrics-port <n>', 'loopback port for metrics and health checks (systemd and container only)')
    .argParser(port)
    .default(9464),
  new Option(
    '--administrator <spiffe-id>',
    "SPIFFE ID of the first administrator; also sets the broker's trust domain",
  ),
  new Option('--module <path>', "path of the HSM's PKCS#11 library"),
  new Option('--profile <name>', 'HSM profile, as reported by `doctor`; --own-ca detects it').default(
    'generic',
  ),
  new Option('--label <label>', 'select the token by label'),
  new Option('--serial <serial>', 'select the token by serial number'),
  new Option('--identity <name>', 'permanent name for a token without a serial number; requires --label'),
  new Option('--sessions <n>', 'number of PKCS#11 sessions').argParser(positiveInteger),
  new Option('--overrides <json>', 'corrections to the HSM profile, as printed by `doctor`'),
  new Option(
    '--log-key <algorithm>',
    'algorithm of the log key in the printed steps; none if the token cannot create one (default: from the profile)',
  ).choices(['Ed25519', 'ES256', 'none']),
  new Option('--module-directory <dir>', 'working directory for the module'),
  new Option('--env <NAME=value>', 'environment variable for the module (repeatable)')
    .argParser(collect)
    .default([], 'none'),
  new Option('--group <name>', "supplementary group for the module's user (repeatable)")
    .argParser(collect)
    .default([], 'none'),
  new Option(
    '--device <path>',
    'device that the module opens under systemd: a path below /dev, or usb (repeatable)',
  )
    .argParser(collect)
    .default([], 'none'),
  new Option(
    '--login <role>',
    "how to log in: as Luna's crypto-user, who creates no keys, or none for a token without a PIN (default: user)",
  ).choices(LOGINS),
  new Option(
    '--pin-file <file>',
    'file that will contain the user PIN (default: the systemd credential token-a, or secrets/token-a.pin in the instance directory for a container or a host without systemd 250)',
  ),
  new Option(
    '--broker-id <spiffe-id>',
    "the broker's SPIFFE ID (default: /lastmile/broker in the trust domain)",
  ),
  new Option(
    '--certificate <file>',
    "the broker's X.509-SVID (default: svid/svid.pem in the instance directory)",
  ),
  new Option('--private-key <file>', "the broker's private key (default: svid/svid_key.pem)"),
  new Option('--trust-bundle <file>', 'CA certificates of the trust domain (default: svid/svid_bundle.pem)'),
  new Option('--listen <address>', 'IP address of the workload listener').default('0.0.0.0'),
  new Option('--data <dir>', 'directory for the state and the audit log').default('/var/lib/lastmile'),
] as const;

const DEVICE = /^(usb|\/dev(\/\w[\w.+@-]*)+)$/;
const OVERLAY_NAMES = OVERLAY_OPTIONS.map((option) => option.attributeName());
const CA_OPTIONS = ['caDir', 'caPassphraseFile'];
/** Matches `[registry[:port]/]name[:tag][@digest]`, without shell metacharacters or a leading dash. */
const IMAGE = /^[a-z0-9][\w.-]*(:\d+(?=\/))?(\/[a-z0-9][a-z0-9._-]*)*(:\w[\w.-]*)?(@sha256:[0-9a-f]{64})?$/;

export function withProduction(command: Command): Command {
  command.option(
    '--production',
    `write an initial configuration for an existing HSM to --directory (default: ${PRODUCTION_INSTANCE}), and print the next steps; the options below require it`,
  );
  for (const option of OPTIONS) command.addOption(option);
  return withCaOptions(command);
}

export function refuseProductionOptions(asGiven: Command): void {
  rejectUnusedOptions(
    asGiven,
    [...OPTIONS.map((option) => option.attributeName()), ...CA_OPTIONS],
    '--production is required, because a development instance generates its own settings',
  );
}

function platformOf(flags: ProductionFlags, asGiven: Command): ProductionOptions['platform'] {
  const { for: name, image, metricsPort } = flags;
  if (name !== 'kubernetes') {
    rejectUnusedOptions(asGiven, ['hsm'], 'only --for kubernetes writes a network policy');
    rejectUnusedOptions(asGiven, OVERLAY_NAMES, 'only --for kubernetes writes an overlay');
  }
  if (name === undefined || name === 'systemd') {
    rejectUnusedOptions(asGiven, ['image'], 'only --for container and --for kubernetes run an image');
    if (name === undefined) rejectUnusedOptions(asGiven, ['metricsPort'], 'it requires --for');
    return name === undefined ? undefined : { name, metricsPort };
  }
  if (image === undefined || !IMAGE.test(image))
    throw new CliError(
      EXIT.usage,
      `--for ${name} needs --image, such as registry.example.org/lastmile-hsm:1: a Lastmile image that includes the PKCS#11 module`,
    );
  if (name === 'container') return { name, image, metricsPort };
  rejectUnusedOptions(
    asGiven,
    [
      'moduleDirectory',
      'certificate',
      'privateKey',
      'listen',
      'data',
      'workloadsPort',
      'controlPort',
      'metricsPort',
    ],
    'the pod has fixed paths and ports, and gets its X.509-SVID from SPIRE, --own-ca or --certificate-secret',
  );
  return { name, image, hsms: flags.hsm };
}

/** systemd-creds came with systemd 250. On a machine without systemd, `--for systemd` describes another machine. */
function lacksSystemdCredentials(platform: ProductionFlags['for']): boolean {
  const has = (program: string): boolean =>
    ['/usr/bin', '/bin'].some((bin) => existsSync(join(bin, program)));
  if (has('systemd-creds')) return false;
  return platform === undefined || (platform === 'systemd' && has('systemctl'));
}

function needsDefaultPinFile(flags: ProductionFlags, asGiven: Command): boolean {
  if (flags.login !== 'none') return !flags.ownCa && lacksSystemdCredentials(flags.for);
  rejectUnusedOptions(asGiven, ['pinFile'], '--login none uses no PIN');
  return false;
}

function devicesOf({ device, image }: ProductionFlags, asGiven: Command): readonly string[] {
  if (image !== undefined) {
    rejectUnusedOptions(asGiven, ['device'], 'only the systemd drop-in admits devices');
  }
  const odd = device.find((path) => !DEVICE.test(path));
  if (odd === undefined) return device;
  throw new CliError(EXIT.usage, `--device needs usb or a path below /dev, not ${JSON.stringify(odd)}`);
}

function listenHostOf({ listen }: ProductionFlags): string {
  if (isIP(listen) !== 0) return listen;
  throw new CliError(
    EXIT.usage,
    `--listen needs an IP address, not ${JSON.stringify(listen)}; --workloads-port sets the port`,
  );
}

/** Adds the group of the module's default token store, and warns if the worker still cannot create keys there. */
async function withTokenAccess(context: CliContext, options: ProductionOptions): Promise<ProductionOptions> {
  const { defaultStoreGroups, unwritableTokenWarning } = await import('../../shared/token-store.ts');
  const token = { ...options, directory: options.moduleDirectory };
  const groups = [...(options.groups ?? []), ...defaultStoreGroups(token)];
  const warning = unwritableTokenWarning({ ...token, groups });
  if (warning !== undefined) context.warn?.(warning);
  return { ...options, groups };
}

/** Warns if commands run in this directory would use a development instance instead of the new one. */
function warnOfOtherInstance(context: CliContext, directory: string): void {
  const other = resolve(context.cwd, developmentInstance(context.env));
  if (other === directory || !existsSync(other)) return;
  context.warn?.(
    `commands run here use the instance ${other} by default: keep the printed --instance and --config options, or set LASTMILE_INSTANCE to ${directory}`,
  );
}

/** For a repeated `init`: names each given option that is not in `applied`, a list of attribute names. */
export function warnOfUnappliedOptions(
  context: CliContext,
  asGiven: Command,
  applied: readonly string[],
): void {
  const fine = ['production', 'instance', 'directory', 'json', ...applied];
  const ignored = asGiven.options
    .filter((option) => asGiven.getOptionValueSource(option.attributeName()) === 'cli')
    .filter((option) => !fine.includes(option.attributeName()));
  if (ignored.length === 0) return;
  const names = ignored.map(({ long }) => long).join(', ');
  context.warn?.(`the instance keeps its files, so these options were not applied: ${names}`);
}

export async function initProduction(
  context: CliContext,
  asGiven: Command,
  given: string | undefined,
): Promise<void> {
  const flags = asGiven.opts<ProductionFlags>();
  const { administrator, module } = flags;
  if (administrator === undefined || module === undefined)
    throw new CliError(EXIT.usage, '--production needs --administrator and --module');
  if ((flags.label === undefined) === (flags.serial === undefined))
    throw new CliError(EXIT.usage, '--production needs --label or --serial to select the token');
  if (flags.for === 'kubernetes' && given === undefined)
    throw new CliError(EXIT.usage, '--for kubernetes needs --directory to write the overlay to');
  const at = (path: string): string => resolve(context.cwd, path);
  const maybeAt = (path: string | undefined): string | undefined =>
    path === undefined ? undefined : at(path);
  if (flags.ownCa)
    rejectUnusedOptions(
      asGiven,
      ['certificate', 'privateKey', 'trustBundle'],
      '--own-ca creates these files',
    );
  else rejectUnusedOptions(asGiven, CA_OPTIONS, 'only --own-ca creates a CA');
  const directory = at(given ?? PRODUCTION_INSTANCE);
  const lacksCredentials = needsDefaultPinFile(flags, asGiven);
  const { sharedUserOf } = await import('./shared-user.ts');
  const shared = sharedUserOf(flags.user, flags.for);
  const asked: ProductionOptions = {
    ...shared,
    platform: platformOf(flags, asGiven),
    directory,
    administrator,
    brokerId: flags.brokerId,
    certificate: maybeAt(flags.certificate),
    key: maybeAt(flags.privateKey),
    trustBundle: maybeAt(flags.trustBundle),
    host: listenHostOf(flags),
    workloadsPort: flags.workloadsPort,
    controlPort: flags.controlPort,
    data: at(flags.data),
    // For an image, `init` often runs in a container that lacks the data volume.
    isDataLocal: flags.image === undefined && [0, shared.user?.uid].includes(process.geteuid?.()),
    module: at(module),
    profile: flags.profile,
    label: flags.label,
    serial: flags.serial,
    pinFile:
      maybeAt(flags.pinFile) ?? (lacksCredentials ? join(directory, 'secrets/token-a.pin') : undefined),
    environment: parseEnvOptions(flags.env),
    groups: flags.group,
    devices: devicesOf(flags, asGiven),
    login: flags.login,
    identity: flags.identity,
    sessions: flags.sessions,
    overrides: flags.overrides,
    logKey: flags.logKey,
    moduleDirectory: maybeAt(flags.moduleDirectory),
  };
  const options = flags.image === undefined ? await withTokenAccess(context, asked) : asked;
  const { steps, changed, applied, warnings = [] } = await writeInstance(context, asGiven, options);
  await write(context.stdout, flags.json === true ? json({ directory, steps, changed }) : steps);
  if (applied !== undefined) warnOfUnappliedOptions(context, asGiven, applied);
  for (const warning of warnings) context.warn?.(warning);
  if (changed && lacksCredentials && flags.pinFile === undefined) {
    context.warn?.(
      `this machine has no systemd-creds, so the broker will read the PIN from ${options.pinFile}; an encrypted credential needs systemd 250 and --for systemd`,
    );
  }
  warnOfOtherInstance(context, directory);
}

function writeInstance(
  context: CliContext,
  asGiven: Command,
  options: ProductionOptions,
): Promise<InitOutcome> {
  const flags = asGiven.opts<ProductionFlags>();
  const isGiven = (name: string): boolean => asGiven.getOptionValueSource(name) === 'cli';
  if (flags.for === 'kubernetes' && ['ownCa', 'pinFile', ...OVERLAY_NAMES].some(isGiven)) {
    return initOverlay(context, flags, options);
  }
  if (flags.ownCa) return initOwnCa(context, flags, options, isGiven('profile'));
  return initTasks.initProduction(options);
}
