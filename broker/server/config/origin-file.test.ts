import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { changesBetween } from './changes.ts';
import { loadConfig, parseConfig } from './config.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-origin-'));
afterAll(() => rmSync(directory, { recursive: true }));
const file = join(directory, 'lastmile.yaml');
for (const name of ['policy.yaml', 'member.key', 'password'])
  writeFileSync(join(directory, name), '', { mode: 0o600 });

const yaml = (origin: string): Buffer =>
  Buffer.from(`version: 1
profile: development
trust_domain: example.org
workload_api: { socket: "unix:///run/agent.sock" }
administrators: [spiffe://example.org/alice]
policy: policy.yaml
state: state
audit: { directory: audit, ${origin} }
tokens: [{ name: a, module: /hsm.so, label: a, pin: { file: pin } }]
cluster:
  name: test
  key: member.key
  members: [{ origin: example.org/1, public_key: "${Buffer.alloc(32).toString('base64')}" }]
  database: { hosts: [db], password: { file: password } }
`);
const SHARED = yaml('origin_file: origin');

function load(content: string, bytes = SHARED): ReturnType<typeof loadConfig> {
  writeFileSync(join(directory, 'origin'), content, { mode: 0o600 });
  return loadConfig(file, bytes);
}

test('reads the origin from its file, and a reload check that knows it finds no change', () => {
  const config = load('example.org/1\n');
  expect(config.audit.origin).toBe('example.org/1');
  const candidate = parseConfig(SHARED, { file, origin: config.audit.origin });
  expect(changesBetween(config.settings, candidate.settings)).toEqual([]);
});

test.each([
  ['example.org/2', 'origin_file: origin', 'does not list this broker'],
  ['', 'origin_file: origin', 'must contain only the origin'],
  ['example.org/1\nexample.org/2', 'origin_file: origin', 'must contain only the origin'],
  ['example.org/1', 'origin_file: absent', 'no such file'],
  ['example.org/1', 'origin_file: origin, origin: example.org/1', 'exactly one of'],
  ['example.org/1', '', 'exactly one of'],
])('rejects the content %j with `%s`', (content, setting, message) => {
  expect(() => load(content, yaml(setting))).toThrow(message);
});
