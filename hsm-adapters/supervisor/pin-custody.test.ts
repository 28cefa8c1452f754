import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { openToken, serve } from '../../test/fakes/tokens/token-supervisor-fixture.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';
import { custodyFile, type SealedPinReference, sealId } from './pin-custody.ts';

let pin: SealedPinReference;
beforeEach(() => {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-custody-'));
  pin = { kind: 'file', path: join(directory, 'pin'), sealed: join(directory, 'pin.sealed') };
  writeFileSync(pin.sealed, 'sealed');
  writeFileSync(pin.path, '123456');
  writeFileSync(
    custodyFile(pin),
    JSON.stringify({ seal: sealId(pin), threshold: 2, shares: 3, custodians: ['a', 'b'] }),
  );
  return () => rmSync(directory, { recursive: true });
});

it('logs in with a PIN that its custodians unsealed', async () => {
  expect((await serve(openToken({ config: { pin } }))).token.state).toBe('ready');
});

it.each([
  ['the PIN file is missing', () => rmSync(pin.path), 'pin unseal'],
  ['no custodians wrote the PIN file', () => rmSync(custodyFile(pin)), 'pin unseal'],
  ['the PIN came from another sealed file', () => writeFileSync(pin.sealed, 'other'), 'pin unseal'],
  ['the sealed file is missing', () => rmSync(pin.sealed), 'is missing'],
])('starts no worker if %s', (_why, change, advice) => {
  change();
  const { token, worker } = openToken({ config: { pin } });
  expect(token.state).toBe('sealed');
  expect(token.advice).toContain(advice);
  expect(worker.received(WorkerFrame.Start)).toEqual([]);
});
