// @module-tag slow

import { expect, it, onTestFinished } from 'vitest';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { holdCeremony, type ModuleUnderTest } from '../../conformance/adapters/module-under-test.ts';
import { expectBrokerAgrees, runDoctor } from '../../fakes/modules/doctor-verdict.ts';
import { startNss } from './nss-module.ts';
import { startOpenCryptoki } from './opencryptoki-module.ts';
import { startP11Kit } from './p11-kit-module.ts';
import { startSoftHsm } from './soft-hsm-module.ts';
import { startTpm2 } from './tpm2-module.ts';

it.each<[string, () => ModuleUnderTest | Promise<ModuleUnderTest>]>([
  ['SoftHSM', startSoftHsm],
  ['NSS', startNss],
  ['p11-kit', startP11Kit],
  ['tpm2-pkcs11', () => startTpm2(roleUsers().worker(0))],
  ['openCryptoki', startOpenCryptoki],
])('a broker agrees with doctor on %s', { timeout: 180_000 }, async (name, start) => {
  const module = await start();
  onTestFinished(() => module.stop());
  const token = module.tokens[0]!;
  const options = { ...token, pinFile: token.pin.kind === 'file' ? token.pin.path : undefined };
  const objects = holdCeremony(module, token, { make: 'count-objects' });
  const report = await runDoctor(options);
  expect(report.verdict?.result, report.examined?.endDetail).toBe('usable');
  expect(report.examined?.loads.filter(({ wrong, failed }) => wrong + failed > 0)).toEqual([]);
  expect(holdCeremony(module, token, { make: 'count-objects' })).toBe(objects);
  // Only a new process enters openCryptoki's namespaces.
  await expectBrokerAgrees(report, options, name === 'openCryptoki');
});
