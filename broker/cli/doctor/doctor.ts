/** Implements `lastmile doctor`, which tests a PKCS#11 module and recommends a configuration for it. */

import type { PinReference } from '../../../hsm-adapters/adapter.ts';
import type { Algorithm } from '../../../hsm-adapters/algorithms.ts';
import type { Profile } from '../../../hsm-adapters/profiles/profile.ts';
import { findProfile, PROFILE_NAMES } from '../../../hsm-adapters/profiles/profiles.ts';
import { suggestProfile } from '../../../hsm-adapters/profiles/suggest.ts';
import type { Inventory, InventoryToken } from '../../../hsm-adapters/protocol/doctor-frames.ts';
import { obstaclesTo } from '../../../hsm-adapters/supervisor/token-files.ts';
import { initialiseToken } from '../../../hsm-adapters/supervisor/token-init.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { DoctorExamination, DoctorOptions, DoctorReport, DoctorToken } from '../shared/doctor-report.ts';
import { findingsOf, INITIALISE, LET_IN, recommendation } from './doctor-advice.ts';
import { carryOut, examineAndRemove } from './doctor-part.ts';
import { asWhom, likelyProfile, type Patient, patientOf } from './patient.ts';

/**
 * Tests a module without loading it into this process. Each phase runs in a child process with the isolation of a token
 * worker. The child is killed when it finishes or exceeds the hang limit.
 */
export async function diagnose(options: DoctorOptions): Promise<DoctorReport> {
  const patient = await patientOf(options);
  const given = patient.profile;
  if (given !== undefined && findProfile(given) === undefined)
    throw new CliError(EXIT.usage, `no profile \`${given}\`; there are: ${PROFILE_NAMES.join(', ')}`);
  if (options.initialise !== undefined) await initialise(patient, options.initialise);
  const inventory = await takeInventory(patient, options);
  const suggested = suggestProfile({ ...inventory, path: patient.module });
  const profile = findProfile(given ?? suggested) as Profile;
  const chosen =
    given !== undefined ? 'given' : suggested === 'generic' ? 'nothing recognised' : 'recognised';
  const closed = await closedTo(patient, profile.name);
  const token = chosenToken(patient, inventory, closed);
  const examined =
    patient.pin === undefined || token === undefined
      ? undefined
      : await examineToken(patient, options, profile, token, patient.pin);
  return {
    module: patient.module,
    user: asWhom(patient.user),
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
    recommended:
      token === undefined ? undefined : recommendation(patient, profile, token, inventory, examined),
    findings: findingsOf(profile, inventory, closed, examined),
  };
}

/** Describes the paths that the module's user cannot read. The module may treat them as empty, or fail. */
async function closedTo(patient: Patient, profile: string): Promise<readonly string[]> {
  const obstacles = await obstaclesTo({ ...patient, profile }, patient.user);
  return obstacles.filter(({ is }) => is === 'closed').map(({ says }) => says);
}

async function initialise(patient: Patient, { label, soPinFile }: NonNullable<DoctorOptions['initialise']>) {
  const { module, directory, environment, user, pin } = patient;
  if (patient.label !== label)
    throw new CliError(EXIT.usage, `the token is configured with another label: ${patient.label ?? 'none'}`);
  if (pin?.kind !== 'file')
    throw new CliError(EXIT.usage, 'a token is initialised with a PIN from a file: --pin-file');
  try {
    await initialiseToken({ module, directory, environment, user, label, soPinFile, pinFile: pin.path });
  } catch (cause) {
    const said = cause instanceof Error ? cause.message : String(cause);
    const obstacles = await obstaclesTo({ ...patient, profile: likelyProfile(patient) }, user, 'write');
    const why = obstacles.map(({ says }) => says);
    throw new CliError(EXIT.failed, [said, ...why].join('; '), { cause });
  }
}

async function takeInventory(patient: Patient, options: DoctorOptions): Promise<Inventory> {
  const variable =
    patient.profile === undefined ? 'NSS_LIB_PARAMS' : findProfile(patient.profile)?.libraryParameters;
  const libraryParameters = variable === undefined ? undefined : patient.environment[variable];
  const { findings, end, detail } = await carryOut(patient, options, {
    part: 'inventory',
    module: patient.module,
    libraryParameters,
  });
  const inventory = findings.find((finding) => finding.kind === 'inventory')?.inventory;
  if (inventory !== undefined) return inventory;
  const obstacles = await obstaclesTo({ ...patient, profile: likelyProfile(patient) }, patient.user);
  const why = [
    `${end === 'failed' ? '' : `the module ${end}, `}${detail}`,
    ...obstacles.map(({ says }) => says),
  ];
  throw new CliError(EXIT.failed, `${patient.module}: ${why.join('; ')}`, {
    advice: obstacles.some(({ is }) => is === 'closed')
      ? LET_IN
      : 'check the path, and what the module needs: --env, --directory, and files that the worker’s user can read',
  });
}

async function examineToken(
  patient: Patient,
  options: DoctorOptions,
  profile: Profile,
  token: InventoryToken,
  pin: PinReference,
): Promise<DoctorExamination> {
  if (pin.kind !== 'file')
    throw new CliError(EXIT.usage, 'doctor takes a PIN from a file alone: --pin-file, without --config');
  const { findings, end, detail, left } = await examineAndRemove(patient, options, {
    part: 'examination',
    module: patient.module,
    profile: profile.name,
    ...(patient.serial === undefined ? { label: token.label } : { serial: patient.serial }),
    pin: { file: pin.path },
    require: patient.require,
    sessions: options.sessions,
    measureMs: options.measureMs,
  });
  const login = findings.find((finding) => finding.kind === 'login');
  const sessions = findings.find((finding) => finding.kind === 'sessions');
  return {
    token: token.label,
    login: login?.outcome ?? 'not-tried',
    loginDetail: login?.why,
    sessions:
      sessions === undefined ? undefined : { opened: sessions.opened, refusedWith: sessions.refusedWith },
    algorithms: findings.flatMap((finding) =>
      finding.kind === 'algorithm'
        ? [
            {
              algorithm: finding.algorithm,
              works: finding.works,
              why: finding.why,
              unexpected: isUnexpected(profile, finding.algorithm, finding.works),
            },
          ]
        : [],
    ),
    loads: findings.flatMap((finding) => (finding.kind === 'load' ? [finding.load] : [])),
    left,
    end,
    endDetail: detail,
  };
}

/** True if the result contradicts the HSM profile. The profile for unknown modules predicts no results. */
function isUnexpected(profile: Profile, algorithm: Algorithm, works: boolean): boolean {
  return profile.tested !== 'unknown module' && works === profile.lacks.includes(algorithm);
}

function chosenToken(
  patient: Patient,
  { tokens }: Inventory,
  closed: readonly string[],
): InventoryToken | undefined {
  const there = tokens.filter(({ initialised }) => initialised);
  const matches = there.filter(
    ({ label, serial }) =>
      (patient.label === undefined || label === patient.label) &&
      (patient.serial === undefined || serial === patient.serial),
  );
  const isAsked = patient.label !== undefined || patient.serial !== undefined;
  if (matches.length === 1 || (matches.length > 0 && !isAsked && patient.pin === undefined))
    return matches[0];
  if (matches.length === 0 && !isAsked) return undefined;
  const candidates = there.map(({ label, serial }) => `label "${label}" serial "${serial}"`).join('; ');
  const found = `${matches.length === 0 ? 'no token' : `${matches.length} tokens`} of that description; there are: ${candidates || 'none'}`;
  if (matches.length === 0 && closed.length > 0)
    throw new CliError(EXIT.failed, [found, ...closed].join('; '), { advice: LET_IN });
  throw new CliError(EXIT.usage, found, {
    advice: there.length === 0 && tokens.length > 0 ? INITIALISE : 'name one with --label or --serial',
  });
}

function tokenOf(token: InventoryToken): DoctorToken {
  const { label, serial, manufacturer, model, firmware, initialised, maxSessions, mechanisms } = token;
  const pin = !token.pinInitialised
    ? 'not set'
    : token.pinLocked
      ? 'locked'
      : token.pinFinalTry
        ? 'one try left'
        : token.pinCountLow
          ? 'wrong ones were tried'
          : 'fine';
  return { label, serial, manufacturer, model, firmware, initialised, pin, maxSessions, mechanisms };
}
