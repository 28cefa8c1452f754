import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { CliError } from '../../../../common/errors/cli-error.ts';
import type { Deployment } from '../../../broker-files/deployment.ts';
import { ownToken, replaceablePinFile } from './refusals.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-pin-'));
const file = (name: string) => ({ kind: 'file', path: join(directory, name) });
for (const name of ['a.pin', 'b.pin', 'lastmile.yaml']) writeFileSync(join(directory, name), '');
symlinkSync('a.pin', join(directory, 'link.pin'));
afterAll(() => rmSync(directory, { recursive: true }));

function verdict({
  deployment = {},
  a = {},
  b = {},
}: {
  deployment?: object;
  a?: object;
  b?: object;
}): string {
  const tokens = [
    { name: 'a', profile: 'softhsm2', pin: file('a.pin'), ...a },
    { name: 'b', profile: 'softhsm2', pin: file('b.pin'), ...b },
  ];
  const whole = {
    config: { file: join(directory, 'lastmile.yaml'), tokens },
    ...deployment,
  } as unknown as Deployment;
  try {
    return replaceablePinFile(whole, ownToken(whole, 'a'));
  } catch (error) {
    return `${(error as CliError).message}; ${(error as CliError).advice}`;
  }
}

it("accepts a token's own plain file", () => {
  expect(verdict({})).toMatch(/^\S+\/a\.pin$/);
});

it.each([
  ['a cluster member', { deployment: { isCluster: true } }, /cluster.*cluster\.md#/],
  ['a Kubernetes overlay', { deployment: { overlay: {} } }, /Kubernetes.*maintain-tokens\.md#/],
  ['another host', { deployment: { remote: { config: '/etc/x' } } }, /on the broker's host/],
  [
    'a shared login',
    { a: { overrides: { sharedLogin: true } } },
    /shared login.*#tokens-with-a-shared-login/,
  ],
  ['a sealed PIN', { a: { pin: { ...file('a.pin'), sealed: 'x' } } }, /sealed.*pin-custody\.md/],
  ['a credential', { a: { pin: { kind: 'credential', name: 'a' } } }, /credential.*maintain-tokens\.md#/],
  ['a command', { a: { pin: { kind: 'command', argv: ['/x'] } } }, /command.*maintain-tokens\.md#/],
  ['no login', { a: { pin: { kind: 'none' } } }, /no PIN to change/],
  ['a missing file, without naming it', { a: { pin: file('1234') } }, /^(?!.*1234).*names no file/],
  ["another token's `pin`", { b: { pin: file('a.pin') } }, /with token b.*maintain-tokens\.md#/],
  ["another token's `next_pin`, through a link", { b: { nextPin: file('link.pin') } }, /with token b/],
])('refuses %s', (_, changes, why) => {
  expect(verdict(changes)).toMatch(why);
});
