import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { createIntel } from '../../../test/fakes/identity/enclaves.ts';
import { configWith } from '../../../test/fakes/identity/issuers-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { readHardwareSource } from './hardware-files.ts';
import { SourceReloader } from './source-reloader.ts';

const [sgx, other] = await Promise.all([createIntel('sgx'), createIntel('sgx')]);
const collateral = await sgx.collateral();
const [pem, otherPem] = [sgx.rootPem.trim(), other.rootPem.trim()];
const uris = Array.from({ length: 20 }, (_, i) => `spiffe://example.org/${i}${'x'.repeat(1000)}`);
const [oversized] = (await (await createTestPki({ trustDomain: 'example.org' })).issue({ uris })).chain;
let directory: string;
let reloader: SourceReloader<'hardware', object>;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-hardware-'));
  reloader = new SourceReloader(
    'hardware',
    readHardwareSource,
    () => undefined,
    async () => undefined,
  );
  put('roots', pem);
  put('collateral', JSON.stringify(collateral));
});
afterEach(() => {
  reloader.close();
  rmSync(directory, { recursive: true });
});

function put(name, content) {
  writeFileSync(join(directory, name), content, { mode: 0o600 });
}

async function open(isReload = false) {
  const files = { roots: join(directory, 'roots'), collateral: [join(directory, 'collateral')] };
  const config = configWith({}, { hardware: [{ name: 'vms', type: 'sgx', ...files }] });
  await (await reloader.prepare(config, isReload))();
}

test.each([
  ['CRLF', `${pem}\n${otherPem}\n`.replaceAll('\n', '\r\n')],
  ['byte-order marks', `\ufeff${pem}\n\ufeff${otherPem}`],
  ['no newline between them', pem + otherPem],
  ['comments', `# Intel\n${pem}\nsubject=CN = other\n${otherPem}\n`],
  ['a comment in Latin-1', Buffer.from(`# Müller\n${pem}\n${otherPem}\n`, 'latin1')],
  ['UTF-16', Buffer.from(`\ufeff${pem}\n${otherPem}\n`, 'utf16le')],
])('reads two hardware attestation roots from a PEM file with %s', async (_name, content) => {
  put('roots', content);
  await open();
  expect([reloader.sources[0].roots, warningsOf(reloader.alarms())]).toEqual([[sgx.root, other.root], []]);
});

test('warns that an indented attestation root is skipped, until the PEM file is corrected', async () => {
  put('roots', `${pem}\n${otherPem.replaceAll(/^/gm, '  ')}\n`);
  await open();
  expect(reloader.sources[0].roots).toEqual([sgx.root]);
  expect(warningsOf(reloader.alarms())).toEqual([
    expect.stringMatching(/vms.*roots.*line \d+ is not used.*indented/),
  ]);
  put('roots', pem);
  await reloader.poll();
  expect(warningsOf(reloader.alarms())).toEqual([]);
});

test.each([
  ['empty', 'roots', '', /no PEM certificate/],
  ['DER', 'roots', Buffer.from(sgx.root, 'base64'), /roots/],
  ['cut-off', 'roots', `${pem}\n${otherPem.slice(0, 200)}`, /middle of a certificate/],
  ['corrupt', 'roots', pem.replace(/\n.{8}/, '\nAAAAAAAA'), /malformed certificate, number 1 \(CN=.+\)/],
  ['oversized', 'roots', `${pem}\n${new X509Certificate(oversized)}`, /larger than/],
  ['cut-off', 'collateral', JSON.stringify(collateral).slice(0, 900), /not DCAP collateral/],
  ['null', 'collateral', 'null', /not DCAP collateral/],
  ['incomplete', 'collateral', JSON.stringify({ ...collateral, pck_crl: undefined }), /`pck_crl`/],
  ['re-encoded', 'collateral', JSON.stringify({ ...collateral, tcb_info: {} }), /`tcb_info`/],
])(
  'rejects a file of %s SGX attestation %s at startup and on reload, and keeps any valid file loaded earlier',
  async (...row) => {
    const [, name, content, problem] = row;
    await open();
    const [valid] = reloader.sources;
    put(name, content);
    await reloader.poll();
    expect(reloader.sources).toEqual([valid]);
    expect(warningsOf(reloader.alarms())).toEqual([
      expect.stringContaining('its previous files stay active'),
    ]);
    await expectAlarm('evidence-files-rejected', reloader.alarms());

    reloader.close();
    await expect(open(true)).rejects.toThrow(problem);
    await open();
    expect(reloader.sources).toEqual([]);
    expect(warningsOf(reloader.alarms())).toEqual([expect.stringContaining('its evidence is refused')]);

    await expectRemedy(
      'evidence-source-unusable',
      () => reloader.alarms(),
      () => {
        put('roots', pem);
        put('collateral', JSON.stringify(collateral));
        return reloader.poll();
      },
    );
    expect([reloader.sources, warningsOf(reloader.alarms())]).toEqual([[valid], []]);
  },
);
