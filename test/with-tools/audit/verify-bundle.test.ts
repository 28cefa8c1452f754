/** deploy/examples/python/verify_bundle.py must agree with `lastmile audit verify` on every bundle. */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, describe, expect, it } from 'vitest';
import type { BundleReport } from '../../../broker/audit/tlog/bundle/verify-bundle.ts';
import { describeBundleVerifier, ownVerifier } from '../../conformance/bundle-verifier.ts';
import { ExportingLog } from '../../fakes/audit/exporting-log.ts';
import { sampleBundle } from '../../fakes/audit/sample-bundle.ts';
import { linesOf, sealed } from '../../fakes/audit/tampered-bundle.ts';

const SCRIPT = join(import.meta.dirname, '../../../deploy/examples/python/verify_bundle.py');
const LOOP = `
import base64, io, json, runpy, sys
verify = runpy.run_path(sys.argv[1])["verify"]
for bundle, *trust in map(json.loads, sys.stdin):
    print(json.dumps(verify(io.BytesIO(base64.b64decode(bundle)), *trust)), flush=True)
`;

const python = spawn('python3', ['-I', '-c', LOOP, SCRIPT], { stdio: ['pipe', 'pipe', 'inherit'] });
const closed = once(python, 'close');
const answers = createInterface({ input: python.stdout })[Symbol.asyncIterator]();
afterAll(async () => {
  python.stdin.end();
  await closed;
});

describe('the verifier in Python', () =>
  describeBundleVerifier(async (bytes, trust) => {
    const {
      verifierKeys = '',
      originsKeys = '',
      witnessPolicy = 'quorum none',
      acceptsWithheld = false,
    } = trust;
    python.stdin.write(
      `${JSON.stringify([Buffer.from(bytes).toString('base64'), verifierKeys, originsKeys, witnessPolicy, acceptsWithheld])}\n`,
    );
    const own = await ownVerifier(bytes, trust);
    const report = JSON.parse((await answers.next()).value!) as BundleReport;
    const common = JSON.parse(JSON.stringify(own));
    expect(report).toEqual(own.verdict === 'changed' ? { ...common, message: expect.any(String) } : common);
    return report;
  }));

it('verify_bundle.py prints the verdict on an audit bundle and its caveats, with the exit codes of `audit verify`', async () => {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-bundle-'));
  const { bytes, trust } = await sampleBundle();
  writeFileSync(join(scratch.path, 'key'), trust.originsKeys);
  const run = (bundle: Uint8Array, options = ['--origins-key', 'key']) => {
    writeFileSync(join(scratch.path, 'bundle'), bundle);
    const { status, stdout, stderr } = spawnSync('python3', ['-I', SCRIPT, 'bundle', ...options], {
      cwd: scratch.path,
    });
    return `${status} ${stdout}${stderr}`;
  };
  expect(run(bytes)).toMatch(/^0 .*result: +valid.*all brokers.*does not prove: that the holder of the key/s);
  expect(run(bytes.subarray(1))).toMatch(/^4 result: +INVALID\npart: +file, at line 1/);
  expect(run(sealed(linesOf(bytes).filter((line) => !line.startsWith('evidence '))))).toMatch(
    /^5 .*lacks: +the evidence of 1 /s,
  );
  const without = (type: string) => sealed(linesOf(bytes).filter((line) => !line.startsWith(type)));
  const withField = (type: string, field: number, length: number) =>
    sealed(
      linesOf(bytes).map((line) =>
        line.startsWith(type)
          ? line.split(' ').with(field, Buffer.alloc(length).toString('base64')).join(' ')
          : line,
      ),
    );
  expect(run(withField('to ', 1, 65_536))).toMatch(/^4 .*it is longer than 65535 bytes/s);
  expect(run(withField('entry ', 2, 32 * 107))).toMatch(/^4 .*a proof has more than 106 hashes/s);
  const accepted = run(without('evidence '), ['--origins-key', 'key', '--accept-withheld']);
  expect(accepted).toMatch(/^0 .*result: +valid.*notes: +accepted without the evidence of 1 /s);
  expect(accepted).not.toContain('is included, unchanged');
  expect(run(Buffer.from('{"class_uid":6003}\n'))).toMatch(/^2 error: bundle is not an audit bundle/);

  await using restored = await ExportingLog.open('log.example.org/a/restored-0123456789abcdef');
  await restored.use();
  writeFileSync(join(scratch.path, 'log.vkey'), restored.signer.verifierKey);
  const options = ['--verifier-key', 'log.vkey', '--accept-withheld'];
  expect(run(await restored.bundle(-10), options)).toMatch(/^5 .*lacks: +the time before .* a restore/s);
  expect(run(await restored.bundle(0), options)).toMatch(/^0 /);
  expect(run(bytes, [])).toMatch(/^2 error: without --verifier-key/);
});
