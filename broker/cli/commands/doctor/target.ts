/** Resolves the module, token and user for `lastmile doctor`, from its options or from a token in lastmile.yaml. */

import { readdirSync, statSync } from 'node:fs';
import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import { DEFAULT_UID_BASE, type RoleUsers, roleUsers } from '../../../../hsm-adapters/processes/isolation.ts';
import type { Profile } from '../../../../hsm-adapters/profiles/profile.ts';
import { suggestProfile } from '../../../../hsm-adapters/profiles/suggest.ts';
import { sealedHint } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { mayBeMisplacedPin, pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { statePath } from '../../../common/state-files/names.ts';
import { NAMES_NO_FILE } from '../../../common/text/secret-path.ts';
import { readPinStatus } from '../../../keys/tokens/workers/pin-status-file.ts';
import { loadConfig } from '../../../server/config/config.ts';
import { owningWorkerIndex, workerUsers } from '../../../server/config/process-users.ts';
import { becomeServiceUser } from '../../../server/config/service-user.ts';
import { findSoftHsm2 } from '../../../server/dev/module-path.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { KnownTokenRows } from '../../../state/tables/token-rows.ts';
import type { DoctorOptions } from '../../shared/doctor-report.ts';
import { hasGroup } from '../../shared/host-groups.ts';
import { defaultStoreGroups } from '../../shared/token-store.ts';
import type { ModuleLaunchOptions } from './phases.ts';
import type { TokenSettings } from './recommendations.ts';
import { requireOnlyLogin } from './shared-login.ts';

export interface DoctorTarget extends ModuleLaunchOptions, TokenSettings {
  /** Undefined means that the HSM profile is detected from the module. */
  readonly profile: string | undefined;
  readonly label: string | undefined;
  readonly serial: string | undefined;
  readonly require: TokenConfig['require'];
  readonly overrides: TokenConfig['overrides'];
  /** The configured `hang_limit`. */
  readonly hangLimitMs?: number;
}

export async function resolveDoctorTarget(options: DoctorOptions): Promise<DoctorTarget> {
  return options.config === undefined
    ? targetFromOptions(options)
    : targetFromConfig(options, options.config);
}

async function targetFromOptions(options: DoctorOptions): Promise<DoctorTarget> {
  const { profile, label, serial, directory, environment, groups = [] } = options;
  const unknown = groups.find((group) => !hasGroup(group));
  if (unknown !== undefined)
    throw new CliError(
      EXIT.usage,
      `--group ${JSON.stringify(unknown)}: /etc/group has no such group that a token worker can use`,
      {
        advice: 'check the name; the vendor’s installer usually creates the group',
      },
    );
  const module = options.module ?? findSoftHsm2();
  const place = { module, profile: likelyProfile({ module, profile }), directory, environment };
  const roles = roleUsers();
  const owner = await owningWorkerIndex(place, DEFAULT_UID_BASE);
  const worker = owner === undefined ? nextWorker(roles) : roles.worker(owner);
  const target: DoctorTarget = {
    module,
    profile,
    overrides: options.overrides,
    identity: undefined,
    label: options.initialise?.label ?? label,
    serial,
    require: undefined,
    pin: pinOf(options),
    role: options.login === 'crypto-user' ? options.login : undefined,
    directory,
    environment,
    groups: [],
    user: worker && { ...worker, ...options.user },
  };
  const storeGroups = defaultStoreGroups({ ...place, groups, user: options.user });
  return withHostSettings(target, { groups: [...groups, ...storeGroups] });
}

function pinOf({ login, pinFile }: DoctorOptions): DoctorTarget['pin'] {
  if (login === 'none') return { kind: 'none' };
  return pinFile === undefined ? undefined : { kind: 'file', path: pinFile };
}

/** Adds a profile's variables, and those of its groups that exist. Variables that are already set win. */
export function withHostSettings(target: DoctorTarget, host: Profile['host']): DoctorTarget {
  const groups = [...new Set([...target.groups, ...(host?.groups ?? []).filter(hasGroup)])];
  const user = target.user && { ...target.user, groups: roleUsers().worker(0, groups)?.groups ?? [] };
  return { ...target, groups, user, environment: { ...host?.environment, ...target.environment } };
}

/** Returns the given HSM profile, or guesses one from the module's path before the module is loaded. */
export function likelyProfile({ module, profile }: Pick<DoctorTarget, 'module' | 'profile'>): string {
  return profile ?? suggestProfile({ manufacturer: '', library: '', path: module });
}

async function targetFromConfig(
  options: DoctorOptions,
  { path, token: name }: NonNullable<DoctorOptions['config']>,
): Promise<DoctorTarget> {
  const config = loadConfig(path);
  becomeServiceUser(config);
  const at = config.tokens.findIndex((token) => token.name === name);
  const token = config.tokens[at];
  if (token === undefined) {
    const names = config.tokens.map((other) => other.name).join(', ');
    throw new CliError(EXIT.usage, `${path} has no token \`${name}\`; available tokens: ${names}`);
  }
  requireOnlyLogin(config.state, token);
  if (mayBeMisplacedPin(token.pin)) {
    throw new CliError(EXIT.failed, `the \`pin\` of token ${name} ${NAMES_NO_FILE}`);
  }
  const advice = sealedHint(name, token.pin);
  if (advice !== undefined && token.nextPin === undefined)
    throw new CliError(EXIT.failed, `token ${name} is sealed`, { advice });
  if (token.nextPin !== undefined)
    throw new CliError(
      EXIT.usage,
      `not trying the PIN of token ${name}: it has a \`next_pin\`, so \`pin\` may be out of date`,
      {
        advice: `${lastmile`status`} shows which PIN is current: keep only that one in ${path}`,
      },
    );
  const { module, label, require, pin, directory, environment, groups, overrides, identity } = token;
  const user = (await workerUsers(config))[at];
  const profile = options.profile ?? token.profile;
  // A token that is about to be initialised has no known serial number.
  const isNew = options.initialise !== undefined;
  const isKnown = !isNew && identity === undefined;
  const serial = token.serial ?? options.serial ?? (isKnown ? knownSerial(config.state, token) : undefined);
  const filedUnder = identity ?? serial;
  if (!isNew && filedUnder !== undefined) await requireCurrentPin(config.state, token, filedUnder);
  return {
    module,
    profile,
    label,
    serial,
    require,
    pin,
    directory,
    environment,
    groups,
    user,
    overrides,
    identity,
    role: token.role,
    hangLimitMs: token.hangLimitMs,
  };
}

/** Runs before `pin` is sent. @throws CliError if logins are on hold, the PIN was replaced or the state is unreadable */
async function requireCurrentPin(state: string, { name, pin }: TokenConfig, serial: string): Promise<void> {
  const refusal = (why: string) =>
    new CliError(EXIT.failed, `not trying the PIN of token ${name}: ${why}`, {
      advice: `see ${lastmile`status`}; to try a specific PIN, use --module and --pin-file instead of --config`,
    });
  const row = await readPinStatus(state, serial).catch((error: unknown) => {
    throw refusal(`cannot check whether its logins are on hold (${String(error)})`);
  });
  if (row === undefined) return;
  if (row.isHeld || row.step === 'changing') throw refusal('its logins are on hold');
  if ((row.step === 'changed' || row.step === 'done') && row.old === pinName(pin))
    throw refusal(`it was replaced by the PIN in ${row.next}`);
}

/** Matching the recorded serial number stops a substituted token with the same label from obtaining the PIN. */
function knownSerial(
  state: string,
  { name, label }: Pick<TokenConfig, 'name' | 'label'>,
): string | undefined {
  const file = statePath(state, 'database');
  if (label === undefined || statSync(file, { throwIfNoEntry: false }) === undefined) return undefined;
  let store: StateStore | undefined;
  try {
    store = new StateStore(file, 'as it is');
    return new KnownTokenRows(store).knownSerial(name, label);
  } catch (cause) {
    const why = messageOf(cause);
    throw new CliError(EXIT.failed, `cannot look up the serial number of token ${name}: ${why}`, {
      advice: `specify it with --serial; if another token now has the same label, ${lastmile`tokens status ${name}`} shows the original under 'expected serial'`,
      cause,
    });
  } finally {
    store?.close();
  }
}

/** Returns the next idle worker user. An untrusted module must not run as the user of a token in service. */
function nextWorker(roles: RoleUsers): ChildUser | undefined {
  const first = roles.worker(0);
  if (first === undefined || process.platform !== 'linux') return first;
  const taken = new Set(
    readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .map((pid) => statSync(`/proc/${pid}`, { throwIfNoEntry: false })?.uid),
  );
  const users = Array.from({ length: 1000 }, (_, number) => roles.worker(number));
  const isTaken = (user: ChildUser | undefined) => user === undefined || taken.has(user.uid);
  // The user of a removed token is idle, but a broker does not give it to the next token.
  return users[users.findLastIndex(isTaken) + 1] ?? users.find((user) => !isTaken(user)) ?? first;
}

export function describeModuleUser(user: ChildUser | undefined): string {
  if (user !== undefined) return `user id ${user.uid}, the worker's user when the broker is started as root`;
  return `user id ${process.getuid?.() ?? 0}, the current user; a broker that is started as root gives each worker a separate user`;
}
