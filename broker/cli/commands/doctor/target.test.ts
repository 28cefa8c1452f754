import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { KnownTokenRows } from '../../../state/tables/token-rows.ts';
import type { DoctorOptions } from '../../shared/doctor-report.ts';
import { resolveDoctorTarget } from './target.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-patient-'));
  mkdirSync(join(directory, 'state'));
  for (const name of ['bundle.pem', 'broker.pem', 'broker.key', 'policy.yaml', 'pin', 'm.so'])
    writeFileSync(join(directory, name), '', { mode: 0o600 });
  writeFileSync(
    join(directory, 'lastmile.yaml'),
    `${SMALLEST_CONFIG}tokens:
  - { name: a, module: ${directory}/m.so, profile: generic, label: prod, pin: { file: pin } }
`,
  );
});
afterEach(() => rmSync(directory, { recursive: true }));

const serialOf = async (serial?: string): Promise<string | undefined> => {
  const config = { path: join(directory, 'lastmile.yaml'), token: 'a' };
  return (await resolveDoctorTarget({ config, serial } as DoctorOptions)).serial;
};

it("`doctor` looks up a token's serial in the state database, and asks for --serial while a running broker locks that database", async () => {
  expect(await serialOf()).toBeUndefined();
  const store = new StateStore(join(directory, 'state', 'state.db'));
  new KnownTokenRows(store).putKnownSerial('a', 'prod', 'cafe');
  // A running broker locks the state that holds the serial.
  await expect(serialOf()).rejects.toMatchObject({
    message: expect.stringContaining('is another broker running on it?'),
    advice: expect.stringContaining('--serial'),
  });
  expect(await serialOf('beef')).toBe('beef');
  store.close();
  expect(await serialOf()).toBe('cafe');
});
