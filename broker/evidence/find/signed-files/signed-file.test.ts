import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { windowsExecutable, windowsInstaller } from '../../../../test/counterparts/unsigned-files.ts';
import { textForms } from '../../../../test/fakes/commands/text-forms.ts';
import {
  apk,
  ber,
  exe,
  jar,
  NESTED,
  rpm,
  signedData,
  signerInfo,
  TIMESTAMP,
  zip,
} from '../../../../test/fakes/releases/signed-files.ts';
import { encodeDer } from '../../../common/text/der.ts';
import { KeptStream } from '../file-bytes.ts';
import { bytesOf, MIB } from './reader.ts';
import { signedFileIn, verifyCommand } from './signed-file.ts';

const [A, B, C] = [1, 2, 3].map((fill) => Buffer.alloc(256, fill));
const cms = (signature, unsigned?) => signedData([signerInfo(signature, unsigned)]);
const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part, 'latin1')));
const base64 = cms(A).toString('base64').replace(/.{64}/g, '$&\n');
const PEM = `-----BEGIN PKCS7-----\n${base64}\n-----END PKCS7-----\n`;
const MIME = `MIME-Version: 1.0\nContent-Type: application/pkcs7-mime;\n smime-type=signed-data\n\n${base64}\n`;
const read = (file) => signedFileIn(bytesOf(file));
const nested = (depth) => (depth === 0 ? cms(A) : cms(A, { [NESTED]: nested(depth - 1) }));

/** Moves the directory's position into a ZIP64 end record. */
function asZip64(archive) {
  const end = Buffer.from(archive.subarray(-22));
  const records = Buffer.alloc(76);
  records.write('PK\x06\x06');
  end.copy(records, 40, 12, 16);
  end.copy(records, 48, 16, 20);
  return join(archive.subarray(0, -22), records, end.fill(0xff, 8, 20));
}

const SIGNED = [
  ['DER with two signers', signedData([signerInfo(A), signerInfo(B)]), [A, B]],
  ['BER with content', signedData([signerInfo(A)], ber, encodeDer(4, B), encodeDer(4, cms(C))), [A]],
  ['timestamped CMS', cms(A, { [TIMESTAMP]: cms(B) }), [A]],
  ['a JAR', jar(cms(A)), [A]],
  ['a ZIP64 JAR', asZip64(jar(cms(A))), [A]],
  ['a JAR after a script', join('#!/bin/sh\n', jar(cms(A))), [A]],
  ['an APK', apk({ 1896449818: A, 4031998144: B, 462663009: C, 1845461005: A }), [A, B, C]],
  ['a PE', exe(cms(A, { [NESTED]: cms(B, { [TIMESTAMP]: cms(A) }) }), cms(C)), [A, B, C]],
  ['an rpm', rpm(A), [A]],
  ['an rpm 6', rpm(A, 278), [A]],
] as const;

it.each([
  ...SIGNED,
  ['concatenated DER', join(cms(A), cms(B), '\n'), [A, B]],
  ['a JAR after a launcher', join(windowsExecutable(), jar(cms(A))), [A]],
  ['a JAR with trailing bytes', join(jar(cms(A)), '\r\n'), [A]],
  ['the deepest nesting', nested(4), [A, A, A, A, A]],
  ['an unsigned archive with a JAR inside', zip({ 'a.jar': jar(cms(A)) }, 'store'), []],
  ['an unsigned PE', windowsExecutable(), []],
  ['an unsigned MSI', windowsInstaller(), []],
  ...[PEM, MIME, base64].flatMap((text) =>
    textForms(text).map(([name, file]) => [`text (${name})`, file, [A]]),
  ),
])("extracts only the signers' signatures from %s", (_, file, expected) => {
  const { signatures, problem } = read(file);
  expect(problem).toBeUndefined();
  expect(signatures.map(({ forms }) => forms[0]).sort(Buffer.compare)).toEqual(expected);
});

it.each(SIGNED)('reports a problem wherever %s is cut off', (_, file) => {
  for (let length = 64; length < file.length; length++)
    expect(read(file.subarray(0, length))?.problem, `${length} bytes`).toBeDefined();
});

it('does not throw on a damaged file', async () => {
  const files = fc.constantFrom(...SIGNED.map(([, file]) => file), windowsInstaller(), join(PEM), join(MIME));
  const changes = fc.array(fc.tuple(fc.nat(), fc.constantFrom(0, 1, 0x30, 0x80, 0x84, 0xff)), {
    minLength: 1,
  });
  await fc.assert(
    fc.property(files, changes, (file, all) => {
      const damaged = Buffer.from(file);
      for (const [at, value] of all) damaged[at % file.length] = value;
      expect(() => read(damaged)).not.toThrow();
    }),
    { numRuns: 1000 },
  );
});

const stored = jar(cms(A), 'store');
const outer = zip({ 'a.jar': jar(cms(B)), 'META-INF/A.RSA': cms(A) }, 'store');
const deep = Array.from({ length: 70 }).reduce((inner) => ber(0x30, inner), A.subarray(0, 0));
const many = Object.fromEntries(Array.from({ length: 257 }, (_, i) => [`META-INF/${i}.SF`, A]));
const pieces = Buffer.alloc(2_000_002, Buffer.of(4, 0));

it.each([
  ['a ZIP bomb', jar(Buffer.concat([cms(A)], MIB + 1)), 'expands beyond 1 MiB'],
  ['a large stored entry', jar(Buffer.concat([cms(A)], MIB + 1), 'store'), 'limit of 1 MiB'],
  ['a changed entry', Buffer.from(stored).fill(9, stored.indexOf(A), stored.indexOf(A) + 1), 'checksum'],
  ['an archive cut off after an inner one', outer.subarray(0, outer.indexOf('PK\x05\x06') + 22), 'cut off'],
  ['too many signature entries', zip(many), 'over 256'],
  ['a JAR without its block', zip({ 'META-INF/A.SF': A }), 'A.SF'],
  ['a block without a signer', jar(signedData([])), 'no signer'],
  ['an unknown APK scheme', apk({ 1: A }), 'known scheme'],
  ['too many signers', signedData(Array(65).fill(signerInfo(A))), 'over 64'],
  ['many structures without a signer', join(...Array(65).fill(signedData([]))), '64 CMS structures'],
  ['deeply nested signatures', nested(5), 'nested over 4'],
  ['deeply nested ASN.1', cms(A, { [TIMESTAMP]: deep }), 'cannot be parsed'],
  ['endless content', signedData([signerInfo(A)], ber, pieces), 'pieces'],
  ['data after CMS', join(cms(A), B), 'not CMS'],
  ['PEM without its end', join(PEM.slice(0, 200)), 'END line'],
  ['a looping MSI', windowsInstaller().fill(Buffer.of(1, 0, 0, 0), 516, 520), 'loops'],
  ['a NuGet package', zip({ '.signature.p7s': cms(A) }), '.signature.p7s'],
  ['a cabinet', join('MSCF', Buffer.alloc(26), '\x04'), 'not supported'],
  ['a script', join('exit\r\n# SIG # End signature block\r\n'), 'not supported'],
  ['a kernel module', join(A, '~Module signature appended~\n'), 'not supported'],
  ['a PDF', join('%PDF-1.7\n/ByteRange'), 'not supported'],
  ['a Debian package', join('!<arch>\n_gpgorigin'), 'not supported'],
  ['Mach-O', join('\xcf\xfa\xed\xfe'), 'not supported'],
])('reports a problem for %s', (_, file, problem) => {
  expect(read(file).problem).toContain(problem);
});

it('recognises neither a bare signature, a Java class, an unsigned PDF nor a tar file with a signature inside', () => {
  const files = [
    join('MZ', A),
    join('\xca\xfe\xba\xbe\0\0\0\x3d'),
    join('%PDF-1.7'),
    join('name.p7s', Buffer.alloc(99), '\n', PEM),
  ];
  for (const file of [...files, Buffer.alloc(0)]) expect(read(file)).toBeUndefined();
});

it('steps over 4 GiB of attached content', () => {
  const size = 2 ** 32 - 1;
  const marker = Buffer.from('0484ffffffff', 'hex');
  const small = signedData([signerInfo(A)], ber, marker);
  const cut = small.indexOf(marker) + marker.length;
  let total = 0;
  const sparse = (at, length) => {
    total += length;
    return Buffer.from(
      Array.from({ length }, (_, i) =>
        at + i < cut ? small[at + i] : (small[Math.max(cut - 1, at + i - size)] ?? 0),
      ),
    );
  };
  expect(signedFileIn({ size: small.length + size, read: sparse }).signatures).toMatchObject([
    { forms: [A] },
  ]);
  expect(total).toBeLessThan(MIB);
});

it('asks for a path if the signature is in the part of a pipe that was not kept', () => {
  const file = zip({ a: Buffer.alloc(MIB), 'META-INF/A.RSA': cms(A), b: Buffer.alloc(MIB) }, 'store');
  const piped = (limit) => {
    const kept = new KeptStream(limit);
    for (let at = 0; at < file.length; at += 70_000) kept.add(file.subarray(at, at + 70_000));
    return signedFileIn(kept);
  };
  expect(piped(2 * MIB).signatures).toMatchObject([{ forms: [A] }]);
  expect(piped(MIB).problem).toContain("the file's path");
});

it.each([
  ["it's $(a).rpm", "'it'\\''s $(a).rpm'"],
  ['--eval', './--eval'],
  ['a\nb', 'FILE'],
  ['%(a)', 'FILE'],
  ['-', 'FILE'],
])('writes the file %j into a verify command as %s', (name, word) => {
  expect(verifyCommand(read(rpm(A)).signatures[0], name)).toBe(
    `rpmkeys --checksig --verbose --define '_pkgverify_level all' ${word}`,
  );
});
