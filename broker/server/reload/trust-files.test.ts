import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from '../config/config.ts';
import { activeSettings, trustFileDigests, watchTrustFiles } from './trust-files.ts';

const KEY = 'telemetry.otlp.ca';
const TEXT = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
telemetry: { otlp: { url: "https://collector.example", ca: ca.pem } }`;
const directory = mkdtempSync(join(tmpdir(), 'lastmile-trust-'));
const file = join(directory, 'ca.pem');
const follow = () => () => undefined;
const holders = {
  configuration: {
    current: parseConfig(Buffer.from(TEXT), { file: join(directory, 'lastmile.yaml') }),
    follow,
  },
  tls: { files: () => [], follow },
  issuers: { trustFiles: () => new Map(), follow },
};
beforeEach(() => writeFileSync(file, 'one'));
afterAll(() => rmSync(directory, { recursive: true }));

it('gives no digest for a CA file that is missing, or that the egress process may have rejected', () => {
  expect(activeSettings(holders, { refusals: () => [] })[KEY]).toContain('sha256:');
  expect(activeSettings(holders, { refusals: () => ['rejected'] })[KEY]).toBe('unreadable');
  rmSync(file);
  expect(activeSettings(holders, { refusals: () => [] })[KEY]).toBe('unreadable');
});

it('notices a change to a CA file that no reloader holds', async () => {
  let called = Promise.withResolvers<void>();
  using _watching = watchTrustFiles(
    holders,
    () => called.resolve(),
    () => undefined,
  );
  await called.promise;
  const before = trustFileDigests(holders)[KEY];
  called = Promise.withResolvers();
  writeFileSync(file, 'two');
  await called.promise;
  expect(trustFileDigests(holders)[KEY]).not.toBe(before);
});
