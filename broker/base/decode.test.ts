import { describe, expect, test } from 'vitest';
import { textForms } from '../../test/fakes/commands/text-forms.ts';
import { decodeForEditing, decodePem, decodeStream, decodeText, InputFileError } from './decode.ts';

const TEXT = 'a: 1\n# größe\n';
const PEM = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';

async function streamed(bytes, name, options = {}) {
  const chunks = [...bytes].map((byte) => Uint8Array.of(byte));
  return (await Array.fromAsync(decodeStream(chunks, name, options))).join('');
}

describe.each([
  ['decodeText', async (bytes, name) => decodeText(bytes, name)],
  ['decodeForEditing', async (bytes, name) => decodeForEditing(bytes, name)],
  ['decodePem, without a PEM block,', async (bytes, name) => decodePem(bytes, name)],
  ['decodeStream', streamed],
])('%s', (_, decode) => {
  test.each(textForms(`${TEXT}𝄞\n`))('reads %s', async (_, bytes) => {
    expect((await decode(bytes, 'f')).trim().split(/\r\n?|\n/)).toEqual(['a: 1', '# größe', '𝄞']);
  });

  test.each([
    ['Latin-1', Buffer.from(TEXT, 'latin1'), 'is not valid UTF-8 text'],
    ['half a character', Buffer.from('aö').subarray(0, -1), 'is not valid UTF-8 text'],
    ['half a code unit', Buffer.from('fffe610062', 'hex'), 'is not valid UTF-16LE text'],
    ['a lone surrogate', Buffer.from('feffd8000061', 'hex'), 'is not valid UTF-16BE text'],
    ['UTF-16 without a mark', Buffer.from(TEXT, 'utf16le'), 'UTF-16 without a byte-order mark'],
    ['UTF-32', Buffer.from('fffe000061000000', 'hex'), 'UTF-32'],
  ])('refuses %s, and names the file, the cause and the fix', async (_, bytes, cause) => {
    await expect(decode(bytes, 'f')).rejects.toThrow(InputFileError);
    await expect(decode(bytes, 'f')).rejects.toThrow(new RegExp(`^f .*${cause}.*: save it as UTF-8$`));
  });
});

test('a refusal names the line, and quotes nothing', () => {
  expect(() => decodeText(Buffer.from('a\r\nb\rsecretü\n', 'latin1'), 'f')).toThrow(
    /^(?!.*secret).* in line 3,/,
  );
});

test('a UTF-8 file that is decoded for editing encodes to the same bytes', () => {
  const text = '\ufeffa: 1\r\n# größe\r';
  expect(decodeForEditing(Buffer.from(text), 'f')).toBe(text);
});

test('a stream that keeps damage goes on after a torn line', async () => {
  const bytes = Buffer.from('a\xc3\0\0\nb\n', 'latin1');
  expect(await streamed(bytes, 'f', { isDamageKept: true })).toBe('a\ufffd\0\0\nb\n');
});

describe('PEM', () => {
  test('may have a comment in another encoding', () => {
    expect(decodePem(Buffer.from(`# Müller\n${PEM}`, 'latin1'), 'f')).toContain(PEM);
  });

  test.each(['utf8', 'utf16le'] as const)(
    'may be concatenated from files in %s that each have a mark',
    (encoding) => {
      expect(decodePem(Buffer.from(`\ufeff${PEM}\ufeff${PEM}`, encoding), 'f')).toBe(PEM + PEM);
    },
  );

  test('in a JSON string does not excuse invalid text', () => {
    const json = JSON.stringify({ name: 'Müller', chain: PEM });
    expect(() => decodePem(Buffer.from(json, 'latin1'), 'f')).toThrow('not valid UTF-8');
  });
});
