/** Turns the results of `lastmile doctor` into a recommended token configuration and a list of findings. */

import {
  type Custody,
  isPlaceholderSerial,
  type PinReference,
  type TokenConfig,
} from '../../../../hsm-adapters/adapter.ts';
import type { Profile } from '../../../../hsm-adapters/profiles/profile.ts';
import { productionRejectionReason } from '../../../../hsm-adapters/profiles/profiles.ts';
import { isSoftwareModule } from '../../../../hsm-adapters/profiles/software-modules.ts';
import { suggestProfile } from '../../../../hsm-adapters/profiles/suggest.ts';
import { toWritten } from '../../../../hsm-adapters/profiles/token-profile.ts';
import type { Inventory, InventoryToken } from '../../../../hsm-adapters/protocol/doctor-frames.ts';
import { type CommandLine, lastmileLine, withOptions } from '../../../base/command-hint.ts';
import { isRecord } from '../../../base/unknown.ts';
import type { DoctorExamination, DoctorLoad } from '../../shared/doctor-report.ts';

export interface TokenSettings {
  readonly module: string;
  readonly pin: PinReference | undefined;
  readonly role?: TokenConfig['role'];
  readonly directory: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly groups: readonly string[];
  readonly overrides: object | undefined;
  readonly identity: string | undefined;
}

/** One for the anchor session, which keeps the token logged in, and one for key administration. */
const RESERVED_SESSIONS = 2;
/** Fraction of peak throughput that is good enough. Sessions beyond that point only add latency. */
const PEAK_FRACTION = 0.9;

/** Returns the fewest sessions that reach near-peak throughput for every algorithm, below any count that failed. */
function bestSessions(loads: readonly DoctorLoad[]): number | undefined {
  // Wrong results mean a race in the module, which a short run on fewer sessions can miss.
  if (loads.some(({ wrong }) => wrong > 0)) return 1;
  const failsFrom = Math.min(
    ...loads.filter(({ wrong, failed }) => wrong + failed > 0).map((run) => run.sessions),
  );
  if (failsFrom === 1) return 1;
  const good = loads.filter(({ sessions }) => sessions < failsFrom);
  const needed = [...new Set(good.map(({ algorithm }) => algorithm))].map((algorithm) => {
    const runs = good.filter((run) => run.algorithm === algorithm).sort((a, b) => a.sessions - b.sessions);
    const best = Math.max(...runs.map(({ perSecond }) => perSecond));
    return runs.find(({ perSecond }) => perSecond >= PEAK_FRACTION * best)?.sessions ?? 1;
  });
  return needed.length === 0 ? undefined : Math.max(...needed);
}

const DEFAULT_SESSIONS = 8;

export function recommendedSessions(token: InventoryToken, examined: DoctorExamination | undefined): number {
  const measured = bestSessions(examined?.loads ?? []);
  const granted = Math.min(
    token.maxSessions === undefined ? DEFAULT_SESSIONS * 128 : token.maxSessions - RESERVED_SESSIONS,
    examined?.sessions?.opened ?? Number.POSITIVE_INFINITY,
  );
  return Math.max(1, Math.min(measured ?? DEFAULT_SESSIONS, granted));
}

export function recommendedConfig(
  settings: TokenSettings,
  profile: Profile,
  token: InventoryToken,
  inventory: Inventory,
  examined: DoctorExamination | undefined,
): { readonly yaml: string; readonly initOptions: readonly string[] } {
  const sessions = recommendedSessions(token, examined);
  // A duplicate, blank or all-zero serial number does not identify the token.
  const isSerial =
    settings.identity === undefined &&
    !isPlaceholderSerial(token.serial) &&
    inventory.tokens.filter(({ serial }) => serial === token.serial).length === 1;
  const name =
    token.label
      .toLowerCase()
      .replace(/[^a-z0-9]+/g, '-')
      .replace(/^-+|-+$/g, '') || 'token';
  const pin =
    settings.pin?.kind === 'file'
      ? `{ file: ${quoted(settings.pin.path)} }`
      : '{ file: /etc/lastmile/pins/… }';
  const identity = settings.identity ?? (token.serial === '' ? name.slice(0, 16) : undefined);
  const login = settings.pin?.kind === 'none' ? 'none' : settings.role;
  const lines = [
    'tokens:',
    `  - name: ${quoted(name.slice(0, 63))}`,
    `    module: ${quoted(settings.module)}`,
    `    profile: ${profile.name}`,
    isSerial ? `    serial: ${JSON.stringify(token.serial)}` : `    label: ${quoted(token.label)}`,
    ...(identity === undefined ? [] : [`    identity: ${JSON.stringify(identity)}`]),
    ...(login === undefined ? [] : [`    login: ${login}`]),
    ...(login === 'none' ? [] : [`    pin: ${pin}`]),
    `    sessions: ${sessions}`,
    ...(settings.directory === '/' ? [] : [`    directory: ${quoted(settings.directory)}`]),
    ...Object.entries(settings.environment).flatMap(([variable, value], at) => [
      ...(at === 0 ? ['    environment:'] : []),
      `      ${variable}: ${quoted(value)}`,
    ]),
    ...(settings.groups.length === 0 ? [] : [`    groups: [${settings.groups.join(', ')}]`]),
    ...(settings.overrides === undefined
      ? []
      : yamlLines({ overrides: toWritten(settings.overrides) }, '    ')),
  ];
  const options = {
    module: settings.module,
    profile: profile.name,
    ...(isSerial ? { serial: token.serial } : { label: token.label }),
    identity,
    login,
    sessions,
    'module-directory': settings.directory === '/' ? undefined : settings.directory,
    env: Object.entries(settings.environment).map((pair) => pair.join('=')),
    group: settings.groups,
    overrides: settings.overrides && JSON.stringify(toWritten(settings.overrides)),
    'log-key': examined?.logKey,
  };
  const initOptions = Object.entries(options).flatMap(([option, values]) =>
    [values ?? []].flat().flatMap((value) => [`--${option}`, String(value)]),
  );
  return { yaml: `${lines.join('\n')}\n`, initOptions };
}

/** @param initOptions options, each followed by its value */
export function initCommand(initOptions: readonly string[]): CommandLine {
  const options: Record<string, string[]> = {};
  for (let i = 0; i < initOptions.length; i += 2) {
    const [option = '', value = ''] = initOptions.slice(i);
    const name = option.slice('--'.length);
    options[name] = [...(options[name] ?? []), value];
  }
  return withOptions(lastmileLine`init --production --administrator SPIFFE-ID`, options);
}

const MECHANISM_KEY = /^(gcm_mechanism|aes_kwp?)$/;

function yamlLines(fields: object, indent: string): readonly string[] {
  return Object.entries(fields).flatMap(([name, value]) => {
    const key = `${indent}${name.startsWith('0x') ? JSON.stringify(name) : name}:`;
    if (Array.isArray(value)) return [`${key} [${value.map(flow).join(', ')}]`];
    if (!isRecord(value))
      return [`${key} ${MECHANISM_KEY.test(name) ? `0x${value.toString(16)}` : flow(value)}`];
    return Object.keys(value).length === 0 ? [`${key} {}`] : [key, ...yamlLines(value, `${indent}  `)];
  });
}

const flow = (value: unknown): string => (typeof value === 'string' ? quoted(value) : JSON.stringify(value));

/** Quotes a YAML scalar if necessary. A JSON string is a valid double-quoted YAML string. */
function quoted(text: string): string {
  return /^[A-Za-z0-9/][A-Za-z0-9/._-]*$/.test(text) &&
    !/^([\d.]+(e-?\d+)?|0x[\da-f]+|0o\d+|true|false|null)$/i.test(text)
    ? text
    : JSON.stringify(text);
}

export const FILE_ACCESS_HINT =
  'make that user the owner of those files, or give it read access to them and search access to their parent directories; if they belong to a group, use --group, or `groups` in lastmile.yaml';
export const INITIALISE_HINT =
  'initialise one with --initialise LABEL, --so-pin-file and --pin-file; on an HSM, create the token with the vendor’s tools';

function deviationsOf({ quirks, algorithms, logKey }: DoctorExamination): readonly string[] {
  const findings = quirks.map(({ says, isFixed }) =>
    isFixed ? `${says}; use the \`overrides\` below` : says,
  );
  const sessionOnly = algorithms.filter(({ works, notCreated }) => works && notCreated !== undefined);
  if (sessionOnly.length > 0)
    findings.push(
      `\`keys create\` will fail for ${sessionOnly.map(({ algorithm }) => algorithm).join(', ')}, although existing keys work: ${sessionOnly[0]?.notCreated}`,
    );
  if (logKey === 'none') {
    findings.push(
      'no key that can sign the audit log was created on this token: import an Ed25519 or ES256 key as lastmile/log, or create it on another token',
    );
  }
  return findings;
}

export function findingsOf(
  settings: TokenSettings,
  profile: Profile,
  inventory: Inventory,
  closed: readonly string[],
  examined: DoctorExamination | undefined,
  chosen?: InventoryToken,
): readonly string[] {
  const { tokens, silentSlots } = inventory;
  const findings = closed.map((says) => `the token list may be incomplete: ${says}`);
  if (closed.length === 0 && tokens.length > 0 && !tokens.some(({ initialised }) => initialised))
    findings.push(`no token is initialised: ${INITIALISE_HINT}`);
  const wrong = examined?.loads.filter((load) => load.wrong > 0) ?? [];
  const remedy = wrong.every(({ sessions }) => sessions > 1)
    ? 'the module is not thread-safe, so use it only with `sessions: 1`'
    : 'do not use this module';
  if (wrong.length > 0)
    findings.push(
      `signatures were wrong under load: ${wrong.map((load) => `${load.algorithm} on ${load.sessions} sessions`).join(', ')}; ${remedy}`,
    );
  if (examined?.end === 'crashed') findings.push(`the module crashed while ${examined.endDetail}`);
  if (examined?.end === 'hung') findings.push(`the module hung while ${examined.endDetail}`);
  const left = examined?.left ?? [];
  if (left.length > 0)
    findings.push(`test keys may remain on the token: delete those with CKA_ID ${left.join(', ')}`);
  const failed = examined?.loads.filter((load) => load.failed > 0) ?? [];
  if (failed.length > 0)
    findings.push(
      `operations failed under load: ${failed.map((load) => `${load.failed} of ${load.algorithm} on ${load.sessions} sessions`).join(', ')}`,
    );
  if (examined !== undefined) findings.push(...new Set(deviationsOf(examined)));
  const rejectionReason = productionRejectionReason(profile.name);
  if (rejectionReason !== undefined) findings.push(`refused in production: ${rejectionReason}`);
  const custody = custodyOf(profile, inventory, chosen);
  if (custody === 'software') findings.push('software token: its keys are held in process memory');
  if (custody === 'unknown') findings.push('cannot tell whether the keys are protected by hardware');
  if (profile.tested === 'untested on hardware')
    findings.push(
      `profile \`${profile.name}\` is based on documentation and is untested on hardware: rely on the results of this run`,
    );
  const suggested = suggestProfile({ ...inventory, path: settings.module });
  if (profile.tested === 'unknown module')
    findings.push(
      `${suggested === 'generic' ? 'no profile' : `profile \`${suggested}\``} matches this module: \`generic\` assumes that it conforms to PKCS#11`,
    );
  const unexpected = examined?.algorithms.filter((one) => one.unexpected) ?? [];
  if (unexpected.length > 0)
    findings.push(
      `results differ from profile \`${profile.name}\`: ${unexpected.map(({ algorithm, works }) => `${algorithm} ${works ? 'works' : 'does not work'}`).join(', ')}`,
    );
  for (const token of tokens) {
    if (token.pinLocked) findings.push(`token "${token.label}": its PIN is locked`);
    else if (token.pinFinalTry) findings.push(`token "${token.label}": one more wrong PIN locks it`);
    else if (token.pinCountLow) findings.push(`token "${token.label}": wrong PINs were tried`);
  }
  if (settings.identity === undefined)
    for (const { label, serial } of tokens.filter(
      (one) => one.initialised && isPlaceholderSerial(one.serial),
    ))
      findings.push(
        serial === ''
          ? `token "${label}" has a blank serial number, so the broker will not log in: select it by \`label\` and give it a unique, permanent \`identity\``
          : `token "${label}" has no real serial number: select it by \`label\`, and give each further such token an \`identity\``,
      );
  const serials = tokens
    .filter(({ initialised }) => initialised)
    .map(({ serial }) => serial)
    .filter((serial) => !isPlaceholderSerial(serial));
  if (new Set(serials).size < serials.length)
    findings.push(
      'several tokens share a serial number: use only one of them, because keys and findings are tracked by serial',
    );
  if (silentSlots.length > 0) findings.push(`${silentSlots.length} slots do not respond`);
  return findings;
}

/** A proxy may list the tokens of several modules, so one software token says nothing about the others. */
function custodyOf({ custody }: Profile, inventory: Inventory, chosen: InventoryToken | undefined): Custody {
  const tokens = chosen === undefined ? inventory.tokens : [chosen];
  return tokens.length > 0 && tokens.every(isSoftwareModule) ? 'software' : custody;
}
