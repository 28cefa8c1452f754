import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import type { DoctorReport } from '../../shared/doctor-report.ts';

const REPORT: DoctorReport = {
  user: 'user id 64010',
  closed: [],
  module: '/opt/vendor/lib.so',
  profile: {
    name: 'luna',
    chosen: 'recognised',
    module: 'Thales Luna Network HSM 7',
    tested: 'untested on hardware',
    transport: 'authenticated and encrypted: NTLS',
    pin: 'a password',
    lockout: 'ten in a row',
    sessions: 'safe for threads',
  },
  library: { manufacturer: 'Vendor', description: 'Chrystoki', version: '10.4' },
  tokens: [
    {
      label: 'part\u001b[2Jone',
      serial: '1234',
      manufacturer: 'Vendor',
      model: 'M',
      firmware: '7.8',
      initialised: true,
      pin: 'fine',
      maxSessions: 64,
      mechanisms: [{ name: 'CKM_ECDSA', minKeySize: 112, maxKeySize: 521, uses: ['sign', 'verify'] }],
    },
  ],
  silentSlots: [],
  examined: {
    token: 'one',
    login: 'accepted',
    loginDetail: undefined,
    sessions: { opened: 12, refusedWith: 'CKR_SESSION_COUNT' },
    algorithms: [
      { algorithm: 'ES256', works: true, why: undefined, unexpected: false },
      { algorithm: 'Ed25519', works: false, why: 'C_Sign: CKR_MECHANISM_INVALID', unexpected: true },
    ],
    loads: [{ algorithm: 'ES256', sessions: 4, perSecond: 2000, p50Ms: 2, p99Ms: 9, wrong: 0, failed: 1 }],
    wrapping: [{ type: 'ec', works: true, why: undefined }],
    logKey: 'ES256',
    quirks: [],
    left: [],
    end: 'done',
    endDetail: undefined,
  },
  verdict: {
    result: 'usable',
    keys: 'created',
    sessions: 4,
    algorithms: [{ algorithm: 'ES256', works: true }],
  },
  recommended: 'tokens:\n  - name: one\n',
  findings: ['operations failed under load'],
};

describe('lastmile doctor', () => {
  let terminal: CommandLine;
  beforeAll(async () => {
    terminal = await CommandLine.start();
  });
  afterAll(() => terminal.stop());

  it('passes its command-line options to the HSM diagnostics, with paths resolved from the working directory', async () => {
    terminal.doctorReport = REPORT;
    await terminal.run([
      'doctor',
      '--module',
      'lib.so',
      '--env',
      'A=b=c',
      '--group',
      'hsmusers',
      '--pin-file',
      'pin',
      '--sessions',
      '4',
    ]);
    expect(terminal.calls).toEqual([
      {
        doctor: {
          module: join(terminal.cwd, 'lib.so'),
          profile: undefined,
          label: undefined,
          serial: undefined,
          pinFile: join(terminal.cwd, 'pin'),
          directory: terminal.cwd,
          environment: { A: 'b=c' },
          groups: ['hsmusers'],
          config: undefined,
          initialise: undefined,
          sessions: 4,
          measureMs: 1000,
          hangLimitMs: 90_000,
          keys: [],
          onProgress: expect.any(Function),
          warn: expect.any(Function),
        },
      },
    ]);
  });

  it('prints a readable report with control characters in labels escaped', async () => {
    terminal.doctorReport = REPORT;
    const { code, out } = await terminal.run(['doctor', '--mechanisms']);
    expect(code).toBe(0);
    for (const part of [
      'luna (recognised): Thales Luna Network HSM 7, untested on hardware',
      'part\\u{1b}[2Jone',
      'CKM_ECDSA  112 to 521  sign, verify',
      '12, then CKR_SESSION_COUNT',
      'C_Sign: CKR_MECHANISM_INVALID (differs from the profile)',
      'usable with the settings below',
      'ES256 2000/s, with `sessions: 4`',
      '- operations failed under load',
      'For lastmile.yaml:\n\ntokens:\n  - name: one\n',
    ])
      expect(out).toContain(part);
    expect(out).not.toContain('\u001b');
  });

  it('gives no rate for an algorithm that does not work', async () => {
    const { loads } = REPORT.examined!;
    const failed = { ...loads[0]!, algorithm: 'RS256', perSecond: 0 };
    terminal.doctorReport = { ...REPORT, examined: { ...REPORT.examined!, loads: [...loads, failed] } };
    expect((await terminal.run(['doctor'])).out).toMatch(/rate: +ES256 2000\/s, with/);
  });

  it('lists an algorithm as working if one of the named keys works with it', async () => {
    const refused = { works: false, failedAt: 'use', why: 'CKR_MECHANISM_INVALID' } as const;
    const algorithms = [
      { algorithm: 'PS256', ...refused },
      { algorithm: 'RS256', ...refused },
      { algorithm: 'RS512', ...refused },
      { algorithm: 'RS256', works: true },
      { algorithm: 'PS256', works: true },
    ];
    terminal.doctorReport = { ...REPORT, verdict: { ...REPORT.verdict!, keys: 'existing', algorithms } };
    const { out } = await terminal.run(['doctor']);
    expect(out).toMatch(/^works: +RS256, PS256$/m);
    expect(out).toMatch(/^does not work: +RS512$/m);
    expect(out).toMatch(/^RS512 fails at use: +CKR_MECHANISM_INVALID$/m);
    expect(out).toMatch(/^RS256 with another key: +fails at use: CKR_MECHANISM_INVALID$/m);
  });

  it('writes a bug report without environment values, labels, serials or the module’s output', async () => {
    terminal.doctorReport = {
      ...REPORT,
      closed: ['user id 64010 may not read /srv/SECRET'],
      tokens: [{ ...REPORT.tokens[0]!, label: 'SECRET', serial: 'SECRET' }],
      examined: {
        ...REPORT.examined!,
        token: 'SECRET',
        end: 'crashed',
        endDetail: 'trying ES256 (SIGABRT: PIN CKR_SECRET)',
      },
      verdict: {
        ...REPORT.verdict!,
        algorithms: [{ algorithm: 'ES256', works: false, why: 'label SECRET' }],
      },
      recommended: 'environment: { A: SECRET }',
      findings: ['token "SECRET": its PIN is locked'],
    };
    const { code } = await terminal.run(['doctor', '--env', 'A=SECRET', '--report', 'report.json']);
    const text = readFileSync(join(terminal.cwd, 'report.json'), 'utf8');
    expect(code).toBe(1);
    expect(text).not.toContain('SECRET');
    expect(JSON.parse(text)).toMatchObject({
      module: 'lib.so',
      tokens: [{ firmware: '7.8' }],
      examined: { step: 'trying ES256', endDetail: ['SIGABRT'], algorithms: [{}, { works: false }] },
    });
  });

  it('still prints the results if the bug report cannot be written', async () => {
    terminal.doctorReport = REPORT;
    const { code, out, err } = await terminal.run(['doctor', '--report', '/dev/full']);
    expect(code).toBe(1);
    expect(out).toContain('luna');
    expect(err).toContain('cannot write the report');
  });

  it('prints the full report with --json', async () => {
    terminal.doctorReport = REPORT;
    const { out } = await terminal.run(['doctor', '--json']);
    expect(JSON.parse(out)).toEqual(JSON.parse(JSON.stringify(REPORT)));
  });

  it.each([
    ['rejected', { login: 'rejected', loginDetail: 'CKR_PIN_INCORRECT' }, 'CKR_PIN_INCORRECT'],
    ['not tried', { login: 'not-tried', loginDetail: 'the token requires a PIN' }, 'no PIN was sent'],
    ['crashed', { end: 'crashed', endDetail: 'trying ES256 (SIGSEGV)' }, 'trying ES256 (SIGSEGV)'],
  ] as const)(
    'prints partial results and exits 1 if the examination fails (%s)',
    async (_how, change, said) => {
      terminal.doctorReport = { ...REPORT, examined: { ...REPORT.examined!, ...change } };
      const { code, out, err } = await terminal.run(['doctor']);
      expect(code).toBe(1);
      expect(out).toContain('luna');
      expect(err).toContain(said);
    },
  );

  it.each([
    ['unusable', 'a broker cannot use this token'],
    ['undecided', 'name an existing key with --key-label'],
    [undefined, 'no initialised token'],
  ] as const)('exits 1 if the verdict is %s', async (result, said) => {
    terminal.doctorReport = { ...REPORT, verdict: result && { ...REPORT.verdict!, result } };
    const { code, err } = await terminal.run(['doctor', '--pin-file', 'pin']);
    expect({ code, err }).toEqual({ code: 1, err: expect.stringContaining(said) });
  });

  it('fails because of an unreadable token directory only if it also finds no token', async () => {
    const closed = ['user id 64010 may not read /srv/tokens'];
    terminal.doctorReport = { ...REPORT, closed, tokens: [], examined: undefined };
    const { code, out, err } = await terminal.run(['doctor']);
    expect(code).toBe(1);
    expect(out).toContain('runs as:   user id 64010');
    expect(err).toContain('may not read /srv/tokens');
    terminal.doctorReport = { ...REPORT, closed };
    expect((await terminal.run(['doctor'])).code).toBe(0);
  });

  it.each([
    [['--initialise', 'one']],
    [['--config', 'x.yaml']],
    [['--env', '=x']],
    [['--key-label', 'log']],
    [['--pin-file', 'pin', '--key-id', 'abc']],
    [['--pin-file', 'pin', '--login', 'none']],
    [['--config', 'x', '--token', 'a', '--login', 'crypto-user']],
    [['--config', 'x', '--token', 'a', '--group', 'g']],
    [['--config', 'x', '--token', 'a', '--module', 'm']],
  ])('exits with a usage error for the invalid or conflicting arguments %s', async (args) => {
    const { code } = await terminal.run(['doctor', ...args]);
    expect(code).toBe(2);
  });
});
