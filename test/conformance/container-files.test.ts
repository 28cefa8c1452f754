/** Checks the images' secrets and privileges from their definitions. The slow tier builds and runs them. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse } from 'yaml';

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const linesOf = (path: string) =>
  read(path)
    .replaceAll('\\\n', '')
    .match(/^[^#\n].*/gm);
const instructions = linesOf('deploy/container/Containerfile');
const stages = instructions.join('\n').split(/^FROM \S+ AS /m);
const CAPABILITIES = ['CHOWN', 'DAC_OVERRIDE', 'KILL', 'SETGID', 'SETUID'];

test('the build context is an allowlist that excludes instances at any depth', () => {
  const patterns = linesOf('.dockerignore');
  expect(patterns[0]).toBe('*');
  expect(patterns.filter((one) => /^!(\.|.*\*)/.test(one))).toEqual([
    '!.npmrc',
    '!*.md',
    '!.github/SECURITY.md',
  ]);
  const lastAllowed = patterns.findLastIndex((one) => one.startsWith('!'));
  expect(patterns.slice(lastAllowed)).toContain('**/.lastmile*');
});

test('no build argument can carry a secret into an image', () => {
  const names = instructions.flatMap((line) => /^ARG (\w+)/.exec(line)?.[1] ?? []);
  expect(names).toEqual(['BASE', 'LASTMILE_COMMIT']);
});

test('the build runs no install script and creates no key or token', () => {
  const commands = instructions.filter((line) => line.startsWith('RUN ')).join('\n');
  expect(commands.match(/npm (ci|install) \S+/g)).toEqual(['npm ci --ignore-scripts']);
  expect(commands).not.toMatch(/softhsm2-util|lastmile init|openssl (req|gen)|test-broker/);
});

test('the images receive only the build and the container scripts', () => {
  const shipped = stages.filter((stage) => !/^(packages|build)\n/.test(stage)).join('');
  for (const copy of shipped.match(/^(COPY|ADD) .*/gm))
    expect(copy).toMatch(/^COPY (--from=build \/build\/dist|--chmod=0755 deploy\/container\/\S+) \S+$/);
});

test('the default image is the broker, without SoftHSM or the test server', () => {
  expect(instructions.findLast((line) => line.startsWith('FROM '))).toBe('FROM runtime AS broker');
});

test.each([
  ['test', 'USER 10001:10001'],
  ['agent', 'USER 10001:10001'],
  ['prometheus', 'USER prometheus'],
])('the %s image runs without root', (name, user) => {
  expect(stages.find((stage) => stage.startsWith(`${name}\n`)).match(/^USER .*/gm)).toEqual([user]);
});

test.each([
  ['lastmile', CAPABILITIES, '7443:7443'],
  ['prometheus', undefined, '127.0.0.1:9090:9090'],
])('Compose confines %s and publishes one port', (name, capabilities, port) => {
  const service = parse(read('deploy/compose/docker-compose.yaml'), { merge: true }).services[name];
  expect(service).toMatchObject({
    read_only: true,
    cap_drop: ['ALL'],
    security_opt: ['no-new-privileges'],
    ports: [port],
  });
  expect(service.cap_add).toEqual(capabilities);
  expect(service).not.toHaveProperty('privileged');
});

test('the template of run-container.sh confines the broker as Compose does', () => {
  const template = read('broker/cli/commands/init/container.ts');
  for (const option of [
    '--read-only',
    '--ulimit core=0',
    '--security-opt no-new-privileges',
    '--cap-drop ALL',
  ])
    expect(template).toContain(option);
  expect(template.match(/(?<=--cap-add )\w+/g)).toEqual(CAPABILITIES);
  expect(template).not.toContain('--privileged');
});
