/** Defines the options of `lastmile doctor` and formats its report as text. */

import { writeFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { LOGINS } from '../../../../hsm-adapters/adapter.ts';
import { messageOf } from '../../../base/unknown.ts';
import { visibleCommand } from '../../../common/advice.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { VERSION } from '../../../common/telemetry/version.ts';
import { collect, plainSeconds, positiveInteger } from '../../input/arguments.ts';
import { bugReport } from '../../shared/bug-report.ts';
import type { CliContext } from '../../shared/context.ts';
import type {
  DoctorExamination,
  DoctorLoad,
  DoctorOptions,
  DoctorReport,
  DoctorToken,
  DoctorVerdict,
  ExistingKeyName,
  QualifiedAlgorithm,
} from '../../shared/doctor-report.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { initCommand } from './recommendations.ts';
import { doctorTasks } from './tasks.ts';

interface Flags {
  readonly module?: string;
  readonly profile?: string;
  readonly label?: string;
  readonly serial?: string;
  readonly pinFile?: string;
  readonly login?: DoctorOptions['login'];
  readonly initialise?: string;
  readonly soPinFile?: string;
  readonly directory?: string;
  readonly env: readonly string[];
  readonly group: readonly string[];
  readonly keyLabel: readonly string[];
  readonly keyId: readonly string[];
  readonly report?: string;
  readonly config?: string;
  readonly token?: string;
  readonly sessions: number;
  readonly measure: number;
  readonly mechanisms?: boolean;
  readonly json?: boolean;
}

export const DEFAULT_SESSIONS = 16;
const DEFAULT_MEASURE_SECONDS = 1;
/** Applies to each step of the search for overrides, except key generation. */
export const HANG_LIMIT_MS = 90_000;

export function addDoctor(program: Command, context: CliContext): void {
  program
    .command('doctor')
    .description(
      'Test a PKCS#11 module and recommend a configuration. Loads the module in a temporary process and lists its tokens, mechanisms and limits. With a PIN, it also finds the overrides that the token needs and tests key wrapping. Real token workers then create and use a key for every algorithm, use it again after a restart, and measure throughput. It exits 1 unless the verdict is that a broker can use the token. A wrong PIN costs one attempt. It destroys its test keys, and reports any that remain.',
    )
    .option('--module <path>', "path of the PKCS#11 library (default: the distribution's SoftHSM2)")
    .option('--config <file>', 'read all token settings from this lastmile.yaml; requires --token')
    .option('--token <name>', 'name of the token in --config')
    .option('--profile <name>', 'HSM profile (default: detected from the module)')
    .option('--label <label>', 'select the token by label')
    .option('--serial <serial>', 'select the token by serial number')
    .option('--pin-file <file>', 'file that contains the user PIN; without it or --login none, no tests run')
    .addOption(
      new Option('--login <role>', 'how to log in, as in `tokens[].login` (default: user)')
        .choices(LOGINS)
        .conflicts(['config', 'initialise']),
    )
    .option(
      '--initialise <label>',
      'first initialise a token with this label in a free slot; requires --so-pin-file and a user PIN',
    )
    .option('--so-pin-file <file>', 'file that contains the security officer PIN for --initialise')
    .option('--directory <dir>', 'working directory for the module (default: the current directory)')
    .option('--env <NAME=value>', 'environment variable for the module (repeatable)', collect, [])
    .option('--group <name>', "supplementary group for the module's user (repeatable)", collect, [])
    .option(
      '--key-label <label>',
      'judge the token by this existing key, and create none (repeatable)',
      collect,
      [],
    )
    .option('--key-id <hex>', 'like --key-label, but select the key by its CKA_ID (repeatable)', collect, [])
    .option('--sessions <n>', 'maximum number of concurrent sessions', positiveInteger, DEFAULT_SESSIONS)
    .option(
      '--measure <duration>',
      'how long to measure each session count, in seconds or as a duration such as 30s or 2m',
      plainSeconds,
      DEFAULT_MEASURE_SECONDS,
    )
    .option('--mechanisms', 'list every mechanism of every token')
    .option('--report <file>', 'also write the results, without secrets or labels, for a bug report')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Examples:
  lastmile doctor --module /usr/lib/softhsm/libsofthsm2.so --env SOFTHSM2_CONF=softhsm2.conf
  lastmile doctor --config lastmile.yaml --token first
`,
    )
    .action(async (flags: Flags) => {
      checkTokenFlags(flags);
      const keys = namedKeys(flags);
      const at = (path: string | undefined) => (path === undefined ? undefined : resolve(context.cwd, path));
      const options: DoctorOptions = {
        module: at(flags.module),
        profile: flags.profile,
        label: flags.label,
        serial: flags.serial,
        pinFile: at(flags.pinFile),
        login: flags.login,
        directory: at(flags.directory) ?? context.cwd,
        environment: parseEnvOptions(flags.env),
        groups: flags.group,
        config:
          flags.config === undefined || flags.token === undefined
            ? undefined
            : { path: resolve(context.cwd, flags.config), token: flags.token },
        initialise:
          flags.initialise === undefined || flags.soPinFile === undefined
            ? undefined
            : { label: flags.initialise, soPinFile: resolve(context.cwd, flags.soPinFile) },
        sessions: flags.sessions,
        measureMs: flags.measure * 1000,
        hangLimitMs: HANG_LIMIT_MS,
        keys,
        onProgress: context.onProgress,
        warn: context.warn,
      };
      const save = (outcome: DoctorReport | Error) => writeBugReport(at(flags.report), options, outcome);
      const report = await doctorTasks.doctor(options).catch(async (error: unknown) => {
        // The diagnosis matters more than a failure to save it.
        if (error instanceof Error) {
          await save(error).catch((also: unknown) => write(context.stderr, `${messageOf(also)}\n`));
        }
        throw error;
      });
      await write(
        context.stdout,
        flags.json === true ? json(report) : text(report, flags.mechanisms === true),
      );
      await save(report);
      requireWorkingToken(report);
      if (asksForTest(flags)) requireVerdict(report);
    });
}

function checkTokenFlags(flags: Flags): void {
  if ((flags.config === undefined) !== (flags.token === undefined)) {
    throw new CliError(EXIT.usage, '--config and --token must be used together');
  }
  if (flags.config !== undefined && flags.module !== undefined) {
    throw new CliError(EXIT.usage, '--config already specifies the module: omit --module');
  }
  if (flags.config !== undefined && flags.group.length > 0) {
    throw new CliError(
      EXIT.usage,
      '--config already specifies the groups: omit --group, and set the token’s `groups`',
    );
  }
  if ((flags.initialise === undefined) !== (flags.soPinFile === undefined)) {
    throw new CliError(EXIT.usage, '--initialise and --so-pin-file must be used together');
  }
  if (flags.login === 'none' && flags.pinFile !== undefined) {
    throw new CliError(EXIT.usage, '--login none sends no PIN: omit --pin-file');
  }
}

function asksForTest({ pinFile, config, login }: Flags): boolean {
  return pinFile !== undefined || config !== undefined || login === 'none';
}

function namedKeys(flags: Flags): readonly ExistingKeyName[] {
  const keys = [...flags.keyLabel.map((label) => ({ label })), ...flags.keyId.map(parseKeyId)];
  if (keys.length === 0) return keys;
  if (!asksForTest(flags)) {
    throw new CliError(EXIT.usage, 'testing an existing key requires --pin-file, --login none or --config');
  }
  if (flags.initialise !== undefined) {
    throw new CliError(EXIT.usage, 'a new token has no existing key: omit --initialise');
  }
  return keys;
}

function parseKeyId(text: string): { readonly ckaId: string } {
  if (!/^([0-9a-f]{2})+$/i.test(text)) {
    throw new CliError(EXIT.usage, `--key-id ${printable(text)}: write the CKA_ID as pairs of hex digits`);
  }
  return { ckaId: text.toLowerCase() };
}

/** `init` does not require this, because it also sets up a token whose keys will be imported later. */
function requireVerdict({ verdict }: DoctorReport): void {
  if (verdict === undefined) {
    throw new CliError(EXIT.failed, 'the module has no initialised token to test', {
      advice: 'check that the device is connected, and see the findings',
    });
  }
  if (verdict.result === 'undecided') {
    const isKeyRefused = verdict.algorithms.some(({ failedAt }) => failedAt === 'import');
    throw new CliError(EXIT.failed, `cannot tell whether a broker can use this token: ${verdict.why}`, {
      advice: isKeyRefused
        ? 'name another key, or correct the attributes that the verdict lists'
        : 'see the findings; if the token is read-only or full, name an existing key with --key-label or --key-id',
    });
  }
}

export function requireWorkingToken(report: DoctorReport): void {
  const isListed = report.tokens.some(({ initialised }) => initialised);
  if (report.closed.length > 0 && !isListed) {
    throw new CliError(EXIT.failed, `cannot determine whether tokens exist: ${report.closed.join('; ')}`, {
      advice:
        'give that user read access to the files, make it their owner, or add it to their group with --group',
    });
  }
  const bad = report.examined;
  if (bad !== undefined && bad.end !== 'done') {
    throw new CliError(EXIT.failed, `the examination ${bad.end}: ${bad.endDetail ?? ''}`);
  }
  if (bad !== undefined && bad.login !== 'accepted') {
    throw new CliError(EXIT.failed, `login failed: ${bad.login} (${bad.loginDetail ?? 'no code'})`, {
      advice: loginAdvice(bad.login),
    });
  }
  if (report.verdict?.result === 'unusable') {
    throw new CliError(EXIT.failed, `a broker cannot use this token: ${report.verdict.why}`, {
      advice:
        'check the device’s state and the user’s permissions; to report the device, attach the file from doctor’s --report option to an issue',
    });
  }
}

function loginAdvice(login: DoctorExamination['login']): string {
  if (login === 'deferred') {
    return 'the device is busy or unavailable, and did not check the PIN: try again later';
  }
  if (login === 'not-tried') return 'no PIN was sent, so no attempt was spent: fix the cause, and try again';
  return 'correct the PIN before you try again: tokens lock after repeated failures';
}

async function writeBugReport(
  file: string | undefined,
  options: DoctorOptions,
  outcome: DoctorReport | Error,
): Promise<void> {
  if (file === undefined) return;
  await writeFile(file, json(bugReport(VERSION, options, outcome))).catch((cause: unknown) => {
    throw new CliError(EXIT.failed, `cannot write the report: ${messageOf(cause)}`, {
      advice: 'choose another path for --report',
      cause,
    });
  });
}

export function parseEnvOptions(pairs: readonly string[]): Record<string, string> {
  const environment: Record<string, string> = {};
  for (const pair of pairs) {
    const [, name, value] = /^([A-Za-z_][A-Za-z0-9_]*)=([\s\S]*)$/.exec(pair) ?? [];
    if (name === undefined || value === undefined) {
      throw new CliError(EXIT.usage, `--env ${printable(pair)}: write NAME=value`);
    }
    environment[name] = value;
  }
  return environment;
}

function text(report: DoctorReport, withMechanisms: boolean): string {
  const { library, profile, tokens, examined } = report;
  const parts = [
    fields([
      ['module', report.module],
      ['runs as', report.user],
      ['library', `${library.description} ${library.version}, ${library.manufacturer}`],
      ['profile', `${profile.name} (${profile.chosen}): ${profile.module}, ${profile.tested}`],
      ['transport', profile.transport],
      ['PIN', profile.pin],
      ['lock-out', profile.lockout],
      ['sessions', profile.sessions],
      ['unresponsive slots', report.silentSlots.join('; ')],
    ]),
    table(
      ['TOKEN', 'SERIAL', 'MODEL', 'FIRMWARE', 'PIN', 'SESSIONS', 'MECHANISMS'],
      tokens.map((token) => [
        token.initialised ? token.label : '(not initialised)',
        token.serial,
        token.model,
        token.firmware,
        token.pin,
        token.maxSessions ?? 'no limit stated',
        token.mechanisms.length,
      ]),
    ),
  ];
  if (withMechanisms) parts.push(...tokens.map(mechanismTable));
  if (examined !== undefined) parts.push(examinationText(examined));
  if (report.findings.length > 0) {
    parts.push(`Findings:\n${report.findings.map((finding) => `  - ${printable(finding)}\n`).join('')}`);
  }
  if (report.verdict !== undefined) parts.push(verdictText(report.verdict, examined?.loads ?? []));
  if (report.initOptions !== undefined) {
    parts.push(`For a new broker:\n\n${visibleCommand(initCommand(report.initOptions))}\n`);
  }
  if (report.recommended !== undefined) {
    parts.push(`For lastmile.yaml:\n\n${printable(report.recommended, '\n')}`);
  }
  return parts.filter((part) => part !== '').join('\n');
}

function verdictText(
  { result, why, keys, algorithms, sessions }: DoctorVerdict,
  loads: readonly DoctorLoad[],
): string {
  const names = (rows: typeof algorithms) => [...new Set(rows.map(({ algorithm }) => algorithm))].join(', ');
  const failed = algorithms.filter(({ works }) => !works);
  const working = algorithms.filter(({ works }) => works);
  // Each named key has its own results, and a key may permit only one of its type's algorithms.
  const worksWithAnyKey = ({ algorithm }: QualifiedAlgorithm): boolean =>
    working.some((one) => one.algorithm === algorithm);
  // The table of algorithms has the errors of test keys.
  const errors = (keys === 'existing' ? failed : []).map((one): readonly [string, string] =>
    worksWithAnyKey(one)
      ? [`${one.algorithm} with another key`, `fails at ${one.failedAt}: ${one.why ?? ''}`]
      : [`${one.algorithm} fails at ${one.failedAt}`, one.why ?? ''],
  );
  if (result !== 'usable') return fields([['verdict', `${result}: ${why}`], ...errors]);
  const rates = new Map(
    loads
      .filter((load) => load.sessions <= sessions)
      .filter((load) => working.some(({ algorithm }) => algorithm === load.algorithm))
      .map(({ algorithm, perSecond }) => [algorithm, `${algorithm} ${perSecond}/s`]),
  );
  return fields([
    ['verdict', `usable ${keys === 'existing' ? 'for existing keys, ' : ''}with the settings below`],
    ['works', names(working)],
    ['import with --as-is', names(algorithms.filter(({ needsAsIs }) => needsAsIs))],
    ['does not work', names(failed.filter((one) => !worksWithAnyKey(one)))],
    ...errors,
    ['rate', `${[...rates.values()].join(', ')}, with \`sessions: ${sessions}\``],
  ]);
}

function mechanismTable(token: DoctorToken): string {
  const head = `Mechanisms of ${printable(token.label)}:\n`;
  const rows = token.mechanisms.map(({ name, minKeySize, maxKeySize, uses }) => [
    name,
    minKeySize === 0 && maxKeySize === 0 ? '' : `${minKeySize} to ${maxKeySize}`,
    uses.join(', '),
  ]);
  return head + table(['MECHANISM', 'KEY SIZE', 'USES'], rows);
}

function examinationText({
  token,
  login,
  loginDetail,
  sessions,
  algorithms,
  wrapping,
  logKey,
  loads,
}: DoctorExamination): string {
  const head = fields([
    ['examined', token],
    ['login', loginDetail === undefined ? login : `${login} (${loginDetail})`],
    [
      'sessions opened',
      sessions === undefined
        ? ''
        : `${sessions.opened}${sessions.refusedWith === undefined ? '' : `, then ${sessions.refusedWith}`}`,
    ],
    ['log key', logKey ?? ''],
    ...wrapping.map(
      ({ type, why }) => [`replicates ${type}`, why === undefined ? 'yes' : `no: ${why}`] as const,
    ),
  ]);
  const tried = table(
    ['ALGORITHM', 'WORKS', 'ERROR'],
    algorithms.map(({ algorithm, works, why, unexpected, notCreated, worksWithOverrides }) => [
      algorithm,
      works
        ? notCreated === undefined
          ? 'yes'
          : 'existing keys'
        : worksWithOverrides
          ? 'with overrides'
          : 'no',
      `${why ?? ''}${unexpected ? ' (differs from the profile)' : ''}`,
    ]),
  );
  const load = table(
    ['LOAD', 'SESSIONS', 'PER SECOND', 'P50 MS', 'P99 MS', 'WRONG', 'FAILED'],
    loads.map((one) => [
      one.algorithm,
      one.sessions,
      one.perSecond,
      one.p50Ms,
      one.p99Ms,
      one.wrong,
      one.failed,
    ]),
  );
  const parts = [head];
  if (algorithms.length > 0) parts.push(tried);
  if (loads.length > 0) parts.push(load);
  return parts.join('\n');
}
