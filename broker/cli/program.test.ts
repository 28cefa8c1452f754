// @module-tag heavy

// This file is long because it lists every CLI command.

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../test/fakes/commands/command-line.ts';
import { textForms } from '../../test/fakes/commands/text-forms.ts';
import { refusal } from '../../test/fakes/network/fake-broker.ts';
import { CLIENT_REASONS, LastmileError } from '../client/transport/errors.ts';
import { REASONS } from '../proto/reasons.ts';
import { TOP_LEVEL_COMMANDS } from './command-list.ts';
import { buildProgram } from './program.ts';
import { withCallerType } from './shared/connection.ts';
import type { CliContext } from './shared/context.ts';
import { failureReportOf, formatReport } from './shared/failure.ts';
import { fields, printable, table } from './shared/output.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
beforeEach(() => shell.broker.answers.clear());
afterAll(() => shell.stop());

function leaves(command: Command, path: string[] = []): { path: string; command: Command }[] {
  const below = command.commands.filter((c) => c.name() !== 'help');
  if (below.length === 0) return [{ path: path.join(' '), command }];
  return below.flatMap((c) => leaves(c, [...path, c.name()]));
}

const programFor = (verb?: string) => buildProgram({ env: {}, cwd: '/' } as unknown as CliContext, verb);

const loadedFor = async (verb: string) =>
  (await programFor(verb)).commands.filter((c) => c.description() !== '').map((c) => c.name());

it.each(TOP_LEVEL_COMMANDS)('running $name defines no other command', async ({ name }) => {
  expect(await loadedFor(name)).toEqual([name]);
});

it.each(['audit', 'keys'])('running a subcommand of %s defines it and few others', async (verb) => {
  const namesFor = async (typed) => {
    const program = await buildProgram({ env: {}, cwd: '/' }, verb, [verb, typed]);
    return program.commands
      .find((one) => one.name() === verb)
      .commands.flatMap((one) => [one.name(), ...one.aliases()]);
  };
  const all = await namesFor('--help');
  for (const name of all) {
    const defined = await namesFor(name);
    expect(defined).toContain(name);
    expect(defined.length, name).toBeLessThan(all.length / 2);
  }
});

it('`lastmile help keys list` lists every subcommand of keys', async () => {
  expect((await shell.run(['help', 'keys', 'list'])).out).toBe((await shell.run(['keys', '--help'])).out);
});

it("`lastmile --help` lists every command without loading any command's code", async () => {
  expect(await loadedFor('')).toEqual([]);
  const { out } = await shell.run(['--help']);
  for (const command of (await programFor()).commands) {
    expect(command.aliases()).toEqual([]);
    expect(out.replaceAll(/ +/g, ' ')).toContain(`\n ${command.name()} ${command.summary()}\n`);
  }
  expect((await shell.run(['help', 'sign'])).out).toContain('--algorithm');
  expect((await shell.run(['sing'])).err).toContain('Did you mean sign?');
});

it("lists a subcommand by its summary, or else by its description's first sentence", async () => {
  const { out } = await shell.run(['keys', '--help']);
  expect(out).toMatch(/^ {2}suspend .* temporarily disable a key version$/m);
  expect(out).toMatch(/^ {2}mine\b.* list the keys that your workload may use$/m);
  expect(out).not.toContain('CRL');
});

it('prints the version and the commit', async () => {
  const { version, commit } = JSON.parse((await shell.run(['version', '--json'])).out);
  expect(`${version}\n`).toBe((await shell.run(['--version'])).out);
  expect(commit).toMatch(/^[0-9a-f]{40}(-dirty)?$/);
  expect((await shell.run(['version'])).out).toContain(`lastmile ${version} (commit ${commit.slice(0, 40)}`);
});

describe('help', async () => {
  const all = leaves(await programFor());

  const withDefaults = all.flatMap(({ path, command }) =>
    command.options
      .filter(({ defaultValue, parseArg }) => parseArg !== undefined && typeof defaultValue === 'number')
      .map((option) => [`${path} ${option.long}`, option] as const),
  );
  it.each(withDefaults)('shows a default for %s that the option can parse', (_name, option) => {
    const shown = option.defaultValueDescription ?? String(option.defaultValue);
    expect(option.parseArg?.(shown, undefined as never)).toBe(option.defaultValue);
  });

  it('lists every command', () => {
    expect(all.map(({ path }) => path)).toEqual([
      'sign',
      'sign-files',
      'sign-jwt',
      'sign-certificate',
      'sign-dsse',
      'sign-ssh-certificate',
      'verify',
      'encrypt',
      'decrypt',
      're-encrypt',
      'mac',
      'random',
      'public-key',
      'receipt',
      'attest',
      'identity show',
      'identity renew',
      'whoami',
      'login',
      'status',
      'keys list',
      'keys mine',
      'keys watch',
      'keys show',
      'keys consumers',
      'keys dossier',
      'keys unused',
      'keys create',
      'keys import',
      'keys pool fill',
      'keys pool list',
      'keys rotate',
      'keys rotation list',
      'keys rotation show',
      'keys rotation pause',
      'keys rotation resume',
      'keys rotation roll-back',
      'keys prepare',
      'keys confirm',
      'keys activate',
      'keys suspend',
      'keys resume',
      'keys deactivate',
      'keys compromise',
      'keys uses',
      'keys retire',
      'keys outstanding',
      'keys destroy',
      'keys min-decrypt-version',
      'keys csr',
      'keys bind',
      'keys unknown',
      'keys take-off',
      'rotate plan',
      'rotate start',
      'rotate status',
      'rotate pause',
      'rotate resume',
      'rotate cancel',
      'certificates list',
      'certificates revoke',
      'tokens list',
      'tokens status',
      'tokens drain',
      'tokens undrain',
      'tokens unblock',
      'tokens accept',
      'tokens readmit',
      'tokens move',
      'tokens change-pin',
      'tokens hold',
      'tokens release',
      'tokens swap-module',
      'tokens declare-pin-change',
      'inventory',
      'freeze',
      'unfreeze',
      'freezes',
      'findings list',
      'findings show',
      'findings acknowledge',
      'findings expect',
      'findings unexpect',
      'policy check',
      'policy test',
      'policy diff',
      'policy explain',
      'policy simulate',
      'policy suggest',
      'policy blast-radius',
      'policy limits',
      'policy trust',
      'policy history',
      'policy show',
      'policy apply',
      'policy propose',
      'policy activate',
      'policy stage',
      'policy abort',
      'policy reload',
      'workload add',
      'workload remove',
      'tenants list',
      'tenants owners',
      'tenants show',
      'tenants check',
      'tenants apply',
      'tenants compose',
      'config check',
      'config share',
      'config diff',
      'config reload',
      'clock show',
      'clock accept',
      'audit query',
      'audit find',
      'audit tail',
      'audit show',
      'audit impact',
      'audit report',
      'audit posture',
      'audit evidence',
      'audit bundle',
      'audit mine',
      'audit verify',
      'audit checkpoint',
      'audit monitor',
      'audit origins',
      'audit reindex',
      'audit access-review',
      'audit grants',
      'audit relint',
      'audit verifier-key',
      'audit attest-broker',
      'audit reconcile',
      'audit acknowledge',
      'audit collect-yubihsm',
      'audit rotate-key',
      'audit fsck',
      'audit copy',
      'audit restore',
      'audit accept',
      'audit accept-gap',
      'console',
      'incident report',
      'approvals list',
      'approvals show',
      'approvals approve',
      'approvals reject',
      'approvals watch',
      'approvals wait',
      'approvals withdraw',
      'approvals accept-state',
      'init',
      'ca issue',
      'ca renew',
      'ca auto-renew',
      'ca dismiss',
      'ca sign',
      'ca replace',
      'ca passphrase',
      'client add',
      'client remove',
      'client sso',
      'pin seal',
      'pin unseal',
      'serve',
      'upgrade',
      'drain',
      'backup create',
      'backup verify',
      'restore',
      'cluster key',
      'cluster found',
      'cluster add',
      'cluster remove',
      'cluster final-log',
      'cluster go-on',
      'cluster rewrite-journal',
      'cluster leave',
      'demo',
      'doctor',
      'version',
      'completion',
    ]);
  });

  it.each(all.map(({ path }) => path))('%s --help includes an example and exits 0', async (path) => {
    const run = await shell.run([...path.split(' '), '--help']);
    expect(run).toMatchObject({ code: 0, err: '' });
    expect(run.out).toMatch(new RegExp(`\\nExamples?:\\n(.*\\n)*  (.* \\| )?lastmile ${path} ?`));
  });

  it.each(all.filter(({ path }) => !['init', 'serve', 'demo'].includes(path)).map(({ path }) => path))(
    '%s --help lists --json',
    async (path) => {
      expect((await shell.run([...path.split(' '), '--help'])).out).toContain('--json');
    },
  );

  it('lists connection and request context options under their own headings', async () => {
    const { out } = await shell.run(['sign', '--help']);
    const under = (heading: string) =>
      out
        .split(`\n${heading}:\n`)[1]
        ?.split('\n\n')[0]
        ?.match(/(?<=^ {2}--)[a-z-]+/gm)
        ?.join(' ');
    expect(under('Options')).toMatch(/algorithm.* json/);
    expect(under('Request context options')).toBe('tool artefact reason ticket');
    expect(under('Connection options')).toBe(
      'instance as target control broker-id certificate private-key trust-bundle timeout',
    );
  });

  it('groups every keys command by task, and says when to use each rotation command', async () => {
    const { out } = await shell.run(['keys', '--help']);
    expect(out.match(/^\S.*(?=:$)/gm)).toEqual([
      'Options',
      'Inspect',
      'Create and import',
      'Rotate',
      'Respond to an incident',
      'Retire old versions',
      'Repair after a restore or a lost token',
      'Help',
      'When to use each rotation command',
    ]);
  });

  it('the top-level help lists commands and exit codes', async () => {
    const run = await shell.run(['--help']);
    expect(run.code).toBe(0);
    expect(run.out).toMatchInlineSnapshot(`
      "Usage: lastmile [options] [command]

      Use HSM keys as an attested workload, and operate the Lastmile broker.

      Options:
        -V, --version         print the version
        -h, --help            display help for command

      Workloads:
        sign                  sign a file
        sign-files            sign several files with one approval
        sign-jwt              sign a JWT
        sign-certificate      issue an X.509 certificate
        sign-dsse             sign a DSSE envelope, such as an in-toto statement
        sign-ssh-certificate  issue an OpenSSH certificate
        verify                verify a signature
        encrypt               encrypt a file
        decrypt               decrypt a file
        re-encrypt            re-encrypt files with the active version of their key
        mac                   compute or verify an HMAC
        random                generate random bytes on a token
        public-key            print a public key
        receipt               get proof that your key use is in the audit log
        attest                test a client profile's attestation evidence
        identity              show your identity, or renew your certificate
        whoami                show your identity (same as identity show)

      Operators and auditors:
        login                 log in with single sign-on
        status                show broker health
        keys                  list, create, import, rotate and retire keys
        rotate                rotate all keys that an incident or advisory affects
        certificates          list and revoke issued certificates
        tokens                list, drain, unblock and readmit tokens
        inventory             list everything on the tokens, and adopt existing keys
        freeze                block a workload, key or other subject immediately
        unfreeze              lift a freeze
        freezes               list active freezes
        findings              review and acknowledge detected anomalies
        policy                check, test, compare, simulate and activate the policy
        workload              grant or remove a workload's access to keys
        tenants               manage tenants' policies and list key owners
        config                check, compare and reload lastmile.yaml
        clock                 show or confirm the broker's clock
        audit                 query and verify the audit log
        console               open a read-only web console
        incident              write the report of an incident

      Approvers:
        approvals             review and approve requests

      Broker:
        init                  create a development instance or a production configuration
        ca                    issue and renew certificates with the bootstrap CA
        client                create identities with the development or bootstrap CA
        pin                   seal a PIN for several custodians, or unseal it
        serve                 run the broker
        upgrade               upgrade or roll back the running broker
        drain                 shut down the broker gracefully
        backup                back up the state and audit log, or verify a backup
        restore               restore a broker from a backup
        cluster               add and remove cluster members, or repair a cluster
        demo                  run a demonstration on a development instance
        doctor                test a PKCS#11 module and recommend a configuration
        version               print the version and the commit
        completion            print a shell completion script

      Commands:
        help [command]        display help for command

      Exit codes:
        0  success, and all output was written
        1  request denied or failed, or output not written; the reason is on standard error
        2  invalid command line, file or client profile; nothing was sent
        3  no response: the broker is unreachable, or the request timed out
        4  verification failed for a signature, MAC, ciphertext, receipt or audit log
        5  incomplete: an audit log or a copy of one is valid but has missing data,
           a broker in the cluster has not confirmed a restrictive change,
           a removed workload still has access,
           a frozen name looks mistyped, only the broker vouches for its log key,
           the default limit cut the list of --json,
           no CRL tells verifiers of a revocation,
           or re-encrypt skipped a symbolic link
        6  serve: the broker was removed from its cluster
       78  serve: the add-ons are missing and cannot be built

      "
    `);
  });
});

describe('usage errors', () => {
  it.each([
    [['signn'], 'unknown command'],
    [['sign'], "missing required argument 'key'"],
    [['sign', 'k', '--nonsense'], "unknown option '--nonsense'"],
    [['random', 'many', '--as', 'payments'], 'Give a whole number, 1 or greater.'],
    [
      ['freeze', 'planet', 'x', '--reason', 'r'],
      'Allowed choices are workload, key, token, trust-domain, credential, approver',
    ],
    [['freeze', 'key', 'x'], "required option '--reason <text>' not specified"],
    [['sign', 'k', '--timeout', '0'], 'Give a number of seconds'],
    [['sign', 'k'], 'profiles of this instance: billing, payments'],
    [['sign', 'k', '--as', 'nobody'], 'profiles of this instance: billing, operator, payments'],
    [['sign', 'k', '--as', '../x'], 'is not a valid profile name'],
    [['sign', 'k', '--as', 'payments', '--instance', 'elsewhere'], 'create an instance with `lastmile init`'],
    [
      ['sign', 'k', 'no-such-file', '--as', 'payments', '--algorithm', 'ES256'],
      'cannot read `no-such-file`: ENOENT',
    ],
    [
      ['keys', 'import', 'k', '--purpose', 'sign', '--algorithm', 'ES256', '--token', 'a'],
      'exactly one of --cka-id, --label and --wrapped',
    ],
    [['audit', 'list', '--since', 'yesterday'], 'Give a time such as'],
    [['audit', 'verify', '--directory', '.'], 'without its verifier key'],
    [['audit', 'verify', '--verifier-key', 'nonsense'], 'not a verifier key'],
  ])('exits 2 with an explanation for %j', async (argv, text) => {
    const run = await shell.run(argv);
    expect([run.code, run.out]).toEqual([2, '']);
    expect(run.err).toContain(text);
  });

  it('names the file and field of an invalid client profile', async () => {
    const file = join(shell.cwd, '.lastmile/client/odd.json');
    writeFileSync(file, '{"target": 7}');
    const run = await shell.run(['sign', 'k', '--as', 'odd']);
    expect(run.err).toContain(`error: ${file}: target: `);
    writeFileSync(file, '{');
    expect((await shell.run(['sign', 'k', '--as', 'odd'])).err).toContain(`${file} is not JSON`);
    writeFileSync(file, '{"target": 7}');
  });
});

describe('error reports', () => {
  it.each([
    ['CONFLICT', 'workload'],
    ['CONFLICT', 'operator'],
    ['OPERATION_UNSUPPORTED', 'operator'],
  ] as const)(
    'guesses no next step for %s without a cause, for the caller type %s',
    async (reason, callerType) => {
      const error = new LastmileError(reason, 'what happened', { performed: 'no' });
      const report = await withCallerType(callerType, () => Promise.reject(error)).catch(failureReportOf);
      expect([report.exitCode, formatReport(report)]).toEqual([1, `error: ${reason}: what happened\n`]);
    },
  );

  it.each([...REASONS, ...CLIENT_REASONS].filter((reason) => reason !== 'CONFLICT'))(
    'prints a suggested next step for the error reason %s',
    (reason) => {
      const report = failureReportOf(new LastmileError(reason, 'what happened', { performed: 'no' }));
      expect(report?.advice).not.toBe('');
      const text = formatReport(report!);
      expect(text).toMatch(new RegExp(`^error: ${reason}: what happened\\nnext: .+\\n$`));
      expect(reason === 'VERIFICATION_INCOMPLETE' ? [5] : [1, 3, 4]).toContain(report?.exitCode);
    },
  );

  it('reports whether the key was used, and shows retry_after', () => {
    expect(
      formatReport(failureReportOf(new LastmileError('CONNECTION_LOST', 'x', { performed: 'unknown' }))!),
    ).toContain('the key may or may not have been used\n');
    expect(
      formatReport(failureReportOf(new LastmileError('AUDIT_UNAVAILABLE', 'x', { performed: 'yes' }))!),
    ).toContain('the key was used, and the result was withheld\n');
    const limited = new LastmileError('RATE_LIMITED', 'x', {
      performed: 'no',
      metadata: { retry_after: '3s' },
    });
    expect(formatReport(failureReportOf(limited)!)).toContain('next: try again in 3 seconds\n');
  });

  it('points to the certificate profile, not the key, for a profile error', () => {
    const failure = new LastmileError('KEY_UNUSABLE', 'x', { performed: 'no', metadata: { profile: 'web' } });
    const report = formatReport(failureReportOf(failure)!);
    expect(report).toContain('next: the problem is in the certificate profile');
    expect(report).not.toContain('keys show');
  });

  it('writes broker errors to standard error as text or JSON', async () => {
    shell.broker.answers.set('Sign', () => {
      throw refusal('POLICY_DENIED', 'no', 'denied by policy');
    });
    const argv = ['sign', 'billing/invoices', '--as', 'payments', '--algorithm', 'ES256'];
    const run = await shell.run(argv, { stdin: Buffer.from('x') });
    expect(run).toMatchObject({ code: 1, out: '' });
    expect(run.err).toMatch(/^error: POLICY_DENIED: denied by policy\nnext: ask the security team; /);
    const asJson = await shell.run([...argv, '--json'], { stdin: Buffer.from('x') });
    expect(JSON.parse(asJson.err)).toMatchObject({
      error: { reason: 'POLICY_DENIED', performed: 'no', message: 'denied by policy' },
    });
  });

  it('exits 3 when the broker is unreachable', async () => {
    const run = await shell.run(['status', '--control', '127.0.0.1:1']);
    expect(run.code).toBe(3);
    expect(run.err).toMatch(
      /^error: BROKER_UNREACHABLE: no broker answers at 127\.0\.0\.1:1: .*ECONNREFUSED/,
    );
  });

  it('does not format a programming error as a user error', async () => {
    expect(failureReportOf(new TypeError('x'))).toBeUndefined();
  });
});

describe('next-step hints', () => {
  it.each([
    [['keys', 'list', '--as', 'payments'], 'ListKeyVersions', 'select your identity with --as'],
    [['approvals', 'list', '--as', 'billing'], 'List', 'select your identity with --as'],
    [['random', '8', '--as', 'operator'], 'GenerateRandom', 'operators and auditors cannot use keys'],
    [['random', '8', '--as', 'payments'], 'GenerateRandom', '`lastmile keys mine`'],
  ])('tailors the denial hint to the command and identity: %j', async (argv, method, advice) => {
    shell.broker.answers.set(method, () => {
      throw refusal('POLICY_DENIED', 'no', 'denied');
    });
    const { err } = await shell.run(argv);
    expect(err.split('\n')[1]).toContain(`next: `);
    expect(err).toContain(advice);
    expect(err.includes('gives the same error')).toBe(advice.includes('mine'));
  });

  it('reports an unknown subcommand even with --help', async () => {
    for (const argv of [
      ['audit', 'export', '--help'],
      ['keys', '-h', 'x'],
      ['nothing', '-h'],
    ]) {
      const run = await shell.run(argv);
      const isGroup = argv[1] === '-h' && argv[0] === 'keys';
      expect(run.code).toBe(isGroup ? 0 : 2);
      expect(run.err.includes('unknown command')).toBe(!isGroup);
    }
  });

  it('--version prints only the version number', async () => {
    const run = await shell.run(['--version']);
    expect(run).toMatchObject({ code: 0, err: '' });
    expect(run.out).toMatch(/^\d+\.\d+\.\d+\n$/);
  });
});

describe('client identity selection', () => {
  it('defaults to the operator profile unless --as or LASTMILE_AS is set', async () => {
    let peer: string | undefined;
    shell.broker.answers.set('ListFreezes', (_request, call) => {
      peer = call.peerSpiffeId;
      return { freezes: [] };
    });
    expect((await shell.run(['freezes'])).out).toBe('nothing is frozen\n');
    expect(peer).toBe('spiffe://example.org/human/operator');
    await shell.run(['freezes', '--as', 'billing']);
    expect(peer).toBe('spiffe://example.org/ns/billing/sa/invoices');
    await shell.run(['freezes'], { env: { LASTMILE_AS: 'payments' } });
    expect(peer).toBe('spiffe://example.org/ns/payments/sa/api');
  });

  it('accepts explicit credentials without an instance', async () => {
    shell.broker.answers.set('ListFreezes', () => ({ freezes: [] }));
    const pki = '.lastmile/pki';
    const run = await shell.run([
      'freezes',
      '--instance',
      'elsewhere',
      '--control',
      shell.broker.target,
      '--broker-id',
      'spiffe://example.org/lastmile/broker',
      '--certificate',
      `${pki}/operator.crt`,
      '--private-key',
      `${pki}/operator.key`,
      '--trust-bundle',
      `${pki}/ca.crt`,
    ]);
    expect(run).toMatchObject({ code: 0, out: 'nothing is frozen\n' });
  });
});

describe('serve, init and demo', () => {
  it('resolves the configuration and directory paths against the working directory', async () => {
    await shell.run(['serve']);
    await shell.run(['serve', '--config', 'y.yaml']);
    await shell.run(['init', '--directory', 'x', '--workloads-port', '0', '--control-port', '0']);
    await shell.run(['demo', '--once']);
    const at = (name: string): string => join(shell.cwd, name);
    expect(shell.calls).toEqual([
      { serve: at('.lastmile/lastmile.yaml') },
      { serve: at('y.yaml') },
      { init: { directory: at('x'), workloadsPort: 0, controlPort: 0 } },
      { demo: { directory: at('.lastmile'), once: true } },
    ]);
  });
});

describe('terminal output', () => {
  it('prints one item per line and escapes embedded line breaks', () => {
    expect(
      fields([
        ['refused', ['a.yaml:1: x', 'a.yaml:2: y']],
        ['why', 'one\nstate: fine'],
        ['none', ['']],
      ]),
    ).toBe('refused: a.yaml:1: x\n         a.yaml:2: y\nwhy:     one\\u{a}state: fine\n');
  });

  it('escapes control and bidirectional characters', () => {
    expect(printable('a\u001b[2Jb\u202ec\nd')).toBe('a\\u{1b}[2Jb\\u{202e}c\\u{a}d');
    expect(table(['A', 'B'], [['\u001b]0;x\u0007', 1]])).toBe('A                B\n\\u{1b}]0;x\\u{7}  1\n');
  });
});

describe('text from the command line', () => {
  const ODD = 'a\u001b[2J\u202e\r\nnext: b';

  it.each([
    ['an unknown command', [ODD]],
    ['an unknown option', ['status', `--${ODD}`]],
    ['an invalid value', ['status', `--timeout=${ODD}`]],
    ['an invalid choice', ['public-key', 'k', '--format', ODD]],
    ['a missing file', ['policy', 'check', `./${ODD}`]],
  ])('escapes control characters when the error message quotes %s', async (_what, argv) => {
    const { code, err } = await shell.run(argv);
    expect(code).toBe(2);
    expect(err).toContain(String.raw`a\u{1b}[2J\u{202e}\u{d}\u{a}next: b`);
    expect(err.replaceAll('\n', '')).not.toMatch(/\p{C}/u);
  });
});

it.each(textForms(''))('reads a client profile file saved as %s', async (form) => {
  const profile = readFileSync(shell.path('.lastmile/client/payments.json'), 'utf8');
  const saved = shell.path('.lastmile/client/saved.json');
  writeFileSync(saved, new Map(textForms(`${profile}\n`)).get(form));
  shell.answers('GenerateRandom', { random: Buffer.from('abc'), log: { origin: 'o', leafIndex: 1 } });
  const run = await shell.run(['random', '3', '--as', 'saved']).finally(() => rmSync(saved));
  expect(run).toMatchObject({ code: 0, out: 'abc' });
});
