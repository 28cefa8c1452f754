import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { pinSource } from '../../supervisor/pin-source.ts';
import { Pin, PinError } from './login.ts';

describe('PIN', () => {
  let directory: string;
  beforeAll(() => {
    directory = fs.mkdtempSync(path.join(os.tmpdir(), 'lastmile-pin-'));
  });
  afterAll(() => fs.rmSync(directory, { recursive: true }));

  function read(content: string | Buffer): Pin {
    const file = path.join(directory, 'pin');
    fs.writeFileSync(file, content);
    return Pin.read({ file }, () => undefined);
  }

  it.each([
    ['1234\n', '1234'],
    ['1234', '1234'],
    ['12 34\r\n', '12 34'],
    [' 12\r3\n4\t \n', ' 12\r3\n4\t '],
    ['1234\n\r', '1234\n'],
    ['\ufeff\ufeff1234', '\ufeff1234'],
  ])('reads the file content %j as the PIN %j', (content, pin) => {
    expect(read(content).use((text) => text)).toBe(pin);
  });

  it.each([
    ['9876\n  \n', '9876\n  ', 1],
    ['9876\r\n\t', '9876\r\n\t', 1],
    ['9876\n# note\n', '9876\n# note', 1],
    ['9876 \n', '9876 ', 1],
    [' 9876', ' 9876', 1],
    ['98 76\r\n\r\n', '98 76', 0],
  ])('keeps the PIN in %j, and warns of stray lines or spaces before it is used', (content, pin, count) => {
    const file = path.join(directory, 'pin');
    fs.writeFileSync(file, content);
    const warnings: string[] = [];
    const found = Pin.read({ file }, (line) => warnings.push(line.replace(file, 'FILE')));
    expect(warnings).toEqual(Array(count).fill(expect.stringMatching(/^the PIN file `FILE`\D+$/)));
    expect(found.use((text) => text)).toBe(pin);
  });

  it.each(textForms('größe 1\n'))('reads the same PIN from %s', (_, bytes) => {
    expect(read(bytes).use((text) => text)).toBe('größe 1');
  });

  it.each(textForms('größe 1\n'))('reads the same PIN from a command that prints %s', (form, bytes) => {
    const [file, pipe] = [path.join(directory, 'output'), path.join(directory, form)];
    fs.writeFileSync(file, bytes);
    execFileSync('mkfifo', [pipe]);
    const input = fs.openSync(pipe, 'r+');
    const descriptor = fs.openSync(pipe, 'r');
    pinSource({ kind: 'command', argv: ['cat', file] }, () => undefined).wire(input);
    fs.closeSync(input);
    expect(Pin.read({ descriptor }).use((text) => text)).toBe('größe 1');
  });

  it('a PIN held in memory can be read only once, even if the callback that receives it throws', () => {
    const pin = read('1234');
    expect(() =>
      pin.use(() => {
        throw new Error('refused');
      }),
    ).toThrow('refused');
    expect(() => pin.use((text) => text)).toThrow(PinError);
  });

  it('a PIN held in memory cannot be read once it has been erased', () => {
    const pin = read('1234');
    pin.forget();
    expect(() => pin.use((text) => text)).toThrow(PinError);
  });

  it.each([
    ['', 'empty'],
    ['\n', 'empty'],
    ['\ufeff\r\n', 'empty'],
    [Buffer.from('1234\r\n', 'utf16le'), 'without a byte-order mark'],
    [Buffer.from('fffe3100ff', 'hex'), 'not valid UTF-16'],
    [Buffer.from('größe\n', 'latin1'), 'not valid UTF-8'],
    [Buffer.from('\ufeff12\ud80034', 'utf16le'), 'not valid UTF-16'],
    ['12\u000034', 'NUL'],
    ['7'.repeat(1025), 'more than 1024 bytes'],
  ])('rejects the empty, wrongly encoded or oversized PIN file %j', (content, message) => {
    expect(() => read(content)).toThrow(message);
    expect(() => read(content)).toThrow(PinError);
  });

  it('reports why a PIN file cannot be opened or read', () => {
    expect(() => Pin.read({ file: path.join(directory, 'none') })).toThrow(/none` cannot be opened: ENOENT/);
    expect(() => Pin.read({ file: directory })).toThrow(/cannot be read: EISDIR/);
  });
});
