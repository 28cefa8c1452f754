import { expect, it } from 'vitest';
import { textForms } from '../../../../../test/fakes/commands/text-forms.ts';
import { bundleBytes } from './bundle-file.ts';

const CLEAN = `lastmile-audit-bundle v1\n${'entry 1 - {"note":"é\\r"}\n'.repeat(20)}end 00ff\n`;

async function read(bytes, size) {
  async function* chunks() {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  }
  return Buffer.concat(await Array.fromAsync(bundleBytes(chunks(), 'x.bundle'))).toString();
}

it.each(textForms(CLEAN))(
  'reads an audit bundle saved as %s, regardless of the input chunk size',
  async (_name, bytes) => {
    for (const size of [1, 7, 65_536]) expect(await read(bytes, size)).toBe(CLEAN);
  },
);

it.each([
  [Buffer.from(CLEAN, 'latin1'), 'not valid UTF-8'],
  [Buffer.from(CLEAN.replaceAll('é', 'e'), 'utf16le'), 'UTF-16 without a byte-order mark'],
])('names the encoding of a bundle that it cannot read (case %#)', async (bytes, cause) => {
  await expect(read(bytes, 7)).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringContaining(cause),
  });
});

it.each(['', 'hello\n', '\0\x01'])(
  'reports a file that is no audit bundle (%j) as a usage error, not as a forgery',
  async (text) => {
    await expect(read(Buffer.from(text), 7)).rejects.toMatchObject({ exitCode: 2 });
  },
);
