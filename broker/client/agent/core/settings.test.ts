import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { AGENT_OPTIONS, openAgent } from './agent.ts';
import { readSettings, UsageError } from './settings.ts';

const folder = mkdtempSync(join(tmpdir(), 'lastmile-settings-'));
mkdirSync(join(folder, 'client'));
afterAll(() => rmSync(folder, { recursive: true }));

async function read(yaml: string | Buffer, ...args: string[]) {
  const file = join(folder, 'agent.yaml');
  writeFileSync(file, yaml);
  const other = [{ name: 'other-service', value: 'X', help: '' }];
  return (await readSettings(args, AGENT_OPTIONS, other, { LASTMILE_AGENT_CONFIG: file })).settings;
}

test('flags override agent.yaml, which overrides the client profile, and relative paths resolve against their source', async () => {
  const profile = { target: 'p:1', brokerId: 'p', key: 'a.key', trustBundle: 'ca.pem', maintained: true };
  writeFileSync(join(folder, 'client/web.json'), JSON.stringify(profile));
  const yaml =
    'as: web\ninstance: .\ntarget: f:1\nbroker_id: f\nticket: 0123\nother_service: 1\nevidence: { from: file, path: token }';
  const settings = await read(yaml, '--target', 'c:1');
  expect(['target', 'broker-id', 'private-key', 'ticket'].map((name) => settings.text(name))).toEqual([
    'c:1',
    'f',
    join(folder, 'a.key'),
    '0123',
  ]);
  expect(JSON.parse(settings.required('evidence'))).toEqual({ from: 'file', path: join(folder, 'token') });
  expect(settings.durationMs('wait-for-approval')).toBe(300_000);
});

test('reads a settings file saved as UTF-16 with CRLF line endings', async () => {
  expect((await read(Buffer.from('\ufeffreason: a b\r\n', 'utf16le'))).text('reason')).toBe('a b');
});

test('strips the trailing newline from a folded YAML setting, because the broker would reject it', async () => {
  expect((await read('reason: >\n  nightly\n  release\n')).text('reason')).toBe('nightly release');
});

test('accepts the snake_case spelling `on_behalf_of` in a client profile', async () => {
  writeFileSync(join(folder, 'client/d.json'), '{"on_behalf_of": {"from": "variable", "name": "T"}}');
  expect((await read('', '--as', 'd', '--instance', folder)).text('on-behalf-of')).toContain('"T"');
});

test.each([
  ['brokerid: x', [], 'unknown setting `brokerid`'],
  ['target: [a, b]', [], 'target takes one value'],
  ['target: { a: b }', [], 'target must be text'],
  ['target:', [], 'target is empty'],
  ['target: a\ntarget: b', [], 'duplicate key at line 2'],
  ['- a', [], 'must be a mapping'],
  ['', ['--evidence', '{'], 'evidence must be a JSON object'],
  ['', ['--evidence', '{“from”: 1}'], 'it has a curly quote'],
  ['target:\u00a0a', [], 'U+00A0'],
  ['target:\u00a0a\nreason: b', [], 'U+00A0'],
  ['', ['--nothing'], "Unknown option '--nothing'"],
  ['', ['--as', '../x'], 'not a valid profile name'],
  ['', ['--as', 'absent'], 'absent.json: ENOENT'],
  ['', [], 'no broker is configured'],
  ['target: a:1\nbroker_id: b', [], 'the workload has no identity'],
  [
    'target: a:1\nbroker_id: b\nworkload_api: true\ncertificate: c',
    [],
    'either --workload-api or --certificate',
  ],
  ['target: a:1\nbroker_id: b\nworkload_api: true\ntimeout: soon', [], '--timeout: write it as'],
  ['target: a:1\nbroker_id: b\nworkload_api: true\ntimeout: 0', [], '--timeout: give at least 1s'],
  ['target: a:1\nbroker_id: b\nworkload_api: true\nproof: maybe', [], 'proof must be one of'],
  ['target: a:1\nbroker_id: b\nworkload_api: true', ['--reason', 'two\nlines'], '`reason` has a control'],
  [`target: a:1\nbroker_id: b\nworkload_api: true\nticket: ${'x'.repeat(129)}`, [], 'over 128 bytes'],
])('reports a usage error for the agent settings file %j with the flags %j', async (yaml, args, message) => {
  const error = await read(yaml, ...args)
    .then((settings) => openAgent(settings, 'test'))
    .catch((thrown) => thrown);
  expect(error).toBeInstanceOf(UsageError);
  expect(error.message).toContain(message);
});
