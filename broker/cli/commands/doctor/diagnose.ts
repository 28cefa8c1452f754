/** Implements `lastmile doctor`, which tests a PKCS#11 module and recommends a configuration for it. */

import { statSync } from 'node:fs';
import { isPlaceholderSerial } from '../../../../hsm-adapters/adapter.ts';
import { vendorFirmware } from '../../../../hsm-adapters/firmware.ts';
import type { Profile } from '../../../../hsm-adapters/profiles/profile.ts';
import { findProfile, PROFILE_NAMES } from '../../../../hsm-adapters/profiles/profiles.ts';
import { suggestProfile } from '../../../../hsm-adapters/profiles/suggest.ts';
import { toWritten } from '../../../../hsm-adapters/profiles/token-profile.ts';
import type { Inventory, InventoryToken } from '../../../../hsm-adapters/protocol/doctor-frames.ts';
import { findAccessProblems } from '../../../../hsm-adapters/supervisor/token-files.ts';
import { initialiseToken } from '../../../../hsm-adapters/supervisor/token-init.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { environmentFinding } from '../../../server/config/checks.ts';
import type { DoctorOptions, DoctorReport, DoctorToken } from '../../shared/doctor-report.ts';
import { checkAdvice } from './acceptance.ts';
import { examineToken } from './examination.ts';
import { accessProblems, hostFindings, unwritableStoreFindings } from './host.ts';
import { runDoctorPhase } from './phases.ts';
import { FILE_ACCESS_HINT, findingsOf, INITIALISE_HINT, recommendedConfig } from './recommendations.ts';
import {
  type DoctorTarget,
  describeModuleUser,
  likelyProfile,
  resolveDoctorTarget,
  withHostSettings,
} from './target.ts';

/** Never loads the module here. Each phase runs in a child, isolated like a token worker and killed if it hangs. */
export async function diagnose(options: DoctorOptions): Promise<DoctorReport> {
  const resolved = await resolveDoctorTarget(options);
  // Without --config, test the settings that will be recommended. With it, test the token as it is configured.
  const targetFor = (name: string, base = resolved): DoctorTarget =>
    options.config === undefined ? withHostSettings(base, findProfile(name)?.host) : base;
  const given = resolved.profile;
  if (given !== undefined && findProfile(given) === undefined)
    throw new CliError(
      EXIT.usage,
      `no profile \`${given}\`; available profiles: ${PROFILE_NAMES.join(', ')}`,
    );
  const guessed = targetFor(likelyProfile(resolved));
  if (options.initialise !== undefined) await initialise(guessed, options.initialise);
  const { inventory, needed, notes } = await findLaunchSettings(guessed, options);
  const suggested = suggestProfile({ ...inventory, path: resolved.module });
  const profile = findProfile(given ?? suggested, resolved.overrides) as Profile;
  const target = targetFor(profile.name, { ...resolved, ...needed });
  const chosen =
    given !== undefined ? 'given' : suggested === 'generic' ? 'nothing recognised' : 'recognised';
  const isTokenMissing = matchingTokens(target, inventory).length === 0;
  // A module may treat unreadable files as absent, and offer a free slot instead of the token.
  const closed = (await accessProblems(target, [profile.name, suggested], isTokenMissing))
    .filter(({ is }) => is === 'closed')
    .map(({ says }) => says);
  const token = chosenToken(target, inventory, closed);
  const { pin } = target;
  const outcome = pin && token && (await examineToken({ target, profile, inventory, token, pin }, options));
  const { examined, verdict, overrides = target.overrides } = outcome ?? {};
  const advice = token && recommendedConfig({ ...target, overrides }, profile, token, inventory, examined);
  const checked = advice && checkAdvice(advice.yaml, options.user);
  const accepted = checked?.isValid === true && verdict?.result !== 'unusable' ? advice : undefined;
  return {
    module: target.module,
    user: describeModuleUser(target.user),
    closed,
    profile: {
      name: profile.name,
      chosen,
      module: profile.module,
      tested: profile.tested === 'run' ? 'tested with every change' : profile.tested,
      transport: `${profile.transport.kind}: ${profile.transport.says}`,
      pin: profile.login.pin,
      lockout: profile.login.lockout,
      sessions: `${profile.sessions.threads} for threads; ${profile.sessions.says}`,
    },
    library: {
      manufacturer: inventory.manufacturer,
      description: inventory.library,
      version: inventory.libraryVersion,
    },
    tokens: inventory.tokens.map(tokenOf),
    silentSlots: inventory.silentSlots,
    examined,
    verdict,
    recommended: accepted?.yaml,
    initOptions: options.config === undefined ? accepted?.initOptions : undefined,
    overrides: overrides && toWritten(overrides),
    findings: [
      ...unwritableStoreFindings(target, suggested, verdict),
      ...findingsOf(target, profile, inventory, closed, examined, token),
      ...notes,
      ...(checked?.findings ?? []),
      ...(await hostFindings({ ...target, overrides: resolved.overrides }, profile)),
    ],
  };
}

async function initialise(
  target: DoctorTarget,
  { label, soPinFile }: NonNullable<DoctorOptions['initialise']>,
) {
  const { module, directory, environment, user, pin } = target;
  if (target.label !== label)
    throw new CliError(
      EXIT.usage,
      `the token is configured with a different label: ${target.label ?? 'none'}`,
    );
  if (pin?.kind !== 'file')
    throw new CliError(EXIT.usage, 'initialising a token requires a PIN file: use --pin-file');
  try {
    await initialiseToken({ module, directory, environment, user, label, soPinFile, pinFile: pin.path });
  } catch (cause) {
    const said = messageOf(cause);
    const obstacles = await findAccessProblems({ ...target, profile: likelyProfile(target) }, user, 'write');
    const why = obstacles.map(({ says }) => says);
    throw new CliError(EXIT.failed, [said, ...why].join('; '), { cause });
  }
}

class HungModuleError extends CliError {}

/** Lists the tokens. `needed` has the settings that the module needs to load, without those that it can do without. */
async function findLaunchSettings(target: DoctorTarget, options: DoctorOptions) {
  let needed: Partial<DoctorTarget> = {};
  const notes: string[] = [];
  const list = (change: Partial<DoctorTarget> = {}) =>
    takeInventory({ ...target, ...needed, ...change }, options);
  const inventory = await list().catch(async (error: unknown) => {
    if (error instanceof HungModuleError) throw error;
    const deepBind = findProfile(likelyProfile(target), target.overrides)?.deepBind === false;
    const change = { overrides: { ...target.overrides, deepBind } };
    const listed = await list(change).catch(() => Promise.reject(error));
    // The first failure may have been temporary.
    return list().catch(() => {
      needed = change;
      notes.push(`the module loads only with \`deep_bind: ${deepBind}\`; use the \`overrides\` below`);
      return listed;
    });
  });
  if (options.config !== undefined) return { inventory, needed, notes };
  // Other settings could lead to another token, which must not get the PIN.
  const identify = ({ tokens }: Inventory) =>
    JSON.stringify(tokens.map(({ label, serial }) => [label, serial]));
  const adopt = async (change: Partial<DoctorTarget>): Promise<boolean> => {
    const isSame = (await list(change).then(identify, () => undefined)) === identify(inventory);
    if (isSame) needed = { ...needed, ...change };
    return isSame;
  };
  const refused = Object.keys(target.environment).filter(
    (name) => environmentFinding(name) ?? /^UV_/i.test(name),
  );
  const kept = Object.entries(target.environment).filter(([name]) => !refused.includes(name));
  if (refused.length > 0 && (await adopt({ environment: Object.fromEntries(kept) })))
    notes.push(`the broker refuses ${refused.join(', ')}, so the test and the configuration leave that out`);
  // The current directory is only a default, and often one that a service may not use.
  const isDefault = target.directory === process.cwd() && statSync('.').uid !== target.user?.uid;
  if (isDefault && inventory.tokens.some(({ initialised }) => initialised)) await adopt({ directory: '/' });
  return { inventory, needed, notes };
}

async function takeInventory(target: DoctorTarget, options: DoctorOptions): Promise<Inventory> {
  const variable =
    target.profile === undefined ? 'NSS_LIB_PARAMS' : findProfile(target.profile)?.libraryParameters;
  const libraryParameters = variable === undefined ? undefined : target.environment[variable];
  const { findings, end, detail } = await runDoctorPhase(target, options, {
    part: 'inventory',
    module: target.module,
    libraryParameters,
    deepBind: findProfile(likelyProfile(target), target.overrides)?.deepBind,
  });
  const inventory = findings.find((finding) => finding.kind === 'inventory')?.inventory;
  if (inventory !== undefined) return inventory;
  const likely = [likelyProfile(target), likelyProfile({ ...target, profile: undefined })];
  const obstacles = await accessProblems(target, likely, true);
  const why = [
    `${end === 'failed' ? '' : `the module ${end}, `}${detail}`,
    ...obstacles.map(({ says }) => says),
    ...(likely[0] === likely[1] || likely[1] === 'generic'
      ? []
      : [`its file name suggests profile \`${likely[1]}\``]),
  ];
  const InventoryError = end === 'hung' ? HungModuleError : CliError;
  throw new InventoryError(EXIT.failed, `${target.module}: ${why.join('; ')}`, {
    advice: obstacles.some(({ is }) => is === 'closed')
      ? FILE_ACCESS_HINT
      : 'check the path, --env and --directory (for init, --module-directory), and that the worker’s user can read the module’s files',
  });
}

function matchingTokens(target: DoctorTarget, { tokens }: Inventory): readonly InventoryToken[] {
  return tokens.filter(
    ({ initialised, label, serial }) =>
      initialised &&
      // A device that reports another serial is not the one that `identity` stands for, and must not get its PIN.
      (target.identity === undefined || isPlaceholderSerial(serial) || serial === target.identity) &&
      (target.label === undefined || label === target.label) &&
      (target.serial === undefined || serial === target.serial),
  );
}

function chosenToken(
  target: DoctorTarget,
  inventory: Inventory,
  closed: readonly string[],
): InventoryToken | undefined {
  const { tokens } = inventory;
  const initialisedTokens = tokens.filter(({ initialised }) => initialised);
  const matches = matchingTokens(target, inventory);
  const isSpecified = target.label !== undefined || target.serial !== undefined;
  if (matches.length === 1 || (matches.length > 0 && !isSpecified && target.pin === undefined))
    return matches[0];
  if (matches.length === 0 && !isSpecified) return undefined;
  const candidates = initialisedTokens
    .map(({ label, serial }) => `label "${label}" serial "${serial}"`)
    .join('; ');
  const found = `${matches.length === 0 ? 'no token matches' : `${matches.length} tokens match`}; available tokens: ${candidates || 'none'}`;
  if (matches.length === 0 && closed.length > 0)
    throw new CliError(EXIT.failed, [found, ...closed].join('; '), { advice: FILE_ACCESS_HINT });
  throw new CliError(EXIT.usage, found, {
    advice:
      initialisedTokens.length === 0 && tokens.length > 0
        ? INITIALISE_HINT
        : 'select one with --label or --serial',
  });
}

function tokenOf(token: InventoryToken): DoctorToken {
  const { label, serial, manufacturer, model, initialised, maxSessions, mechanisms } = token;
  const pin = !token.pinInitialised
    ? 'not set'
    : token.pinLocked
      ? 'locked'
      : token.pinFinalTry
        ? 'one try left'
        : token.pinCountLow
          ? 'wrong ones were tried'
          : 'fine';
  return {
    label,
    serial,
    manufacturer,
    model,
    firmware: vendorFirmware(token),
    initialised,
    pin,
    maxSessions,
    mechanisms,
  };
}
