/** Runs the demo as an ordinary client process. Checks results with independent tools, and exits with 1 on failure. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseVerifierKey } from '../../../audit/tlog/note.ts';
import { parseTlogProof, verifyTlogProof } from '../../../audit/tlog/tlog-proof.ts';
import { connect, LastmileError } from '../../../client/client.ts';
import { connectControl } from '../../../client/control-client.ts';
import type { ConnectOptions } from '../../../client/transport/transport.ts';
import { standardOutput } from '../../../common/fs/standard-streams.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import { parseSecretJson, resolvePemSource } from '../../../common/text/secret-path.ts';

const directory = process.argv[2] ?? '';
const file = fileURLToPath(new URL('../../../../LICENSE', import.meta.url));
let failures = 0;

function show(ok: boolean, text: string): void {
  if (!ok) failures++;
  standardOutput().stream.write(`  ${ok ? 'ok  ' : 'FAIL'}  ${text}\n`);
}

function profile(name: string): { target: string; control: string; options: Omit<ConnectOptions, 'target'> } {
  const parsed = parseSecretJson(readTextSync(join(directory, 'client', `${name}.json`))) as Record<
    string,
    string
  >;
  const at = (key: string): string => resolvePemSource(directory, parsed[key] ?? '');
  return {
    target: parsed['target'] ?? '',
    control: parsed['control'] ?? '',
    options: {
      brokerId: parsed['brokerId'] ?? '',
      // The broker's process is also preparing the tour, which can take long on a busy machine.
      deadlineMs: 120_000,
      svid: { certificateFile: at('certificate'), keyFile: at('key'), trustBundleFile: at('trustBundle') },
    },
  };
}

/** Pins the verifier key on the first run. Overwriting it later would let a substituted log pass verification. */
function keepVerifierKey(vkey: string, verifierKey: string): void {
  try {
    writeFileSync(vkey, `${verifierKey}\n`, { flag: 'wx' });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    const isSame = readTextSync(vkey).trim() === verifierKey;
    const otherwise = 'with a different key (if you expected this, remove the file)';
    show(isSame, `the log is signed ${isSame ? 'with the key in' : otherwise}: ${vkey}`);
  }
}

const work = mkdtempSync(join(tmpdir(), 'lastmile-demo-'));
try {
  const payments = profile('payments');
  const auditor = profile('auditor');
  await using client = await connect({ target: payments.target, ...payments.options });
  await using audit = await connectControl({ target: auditor.control, ...auditor.options });
  const content = readFileSync(file);

  standardOutput().stream.write('\nspiffe://example.org/ns/payments/sa/api signs and encrypts\n');
  const signed = await client.sign({
    key: 'payments/jwt',
    algorithm: 'ES256',
    message: content,
    signatureFormat: 'der',
  });
  const { pem } = await client.getPublicKey({ key: 'payments/jwt' });
  writeFileSync(join(work, 'public.pem'), pem);
  writeFileSync(join(work, 'signature'), signed.signature);
  const openssl = spawnSync(
    'openssl',
    ['dgst', '-sha256', '-verify', join(work, 'public.pem'), '-signature', join(work, 'signature'), file],
    { encoding: 'utf8' },
  );
  show(
    openssl.stdout.trim() === 'Verified OK',
    `ES256 signature of LICENSE, checked by openssl: ${openssl.stdout.trim() || openssl.stderr.trim() || String(openssl.error)}`,
  );

  const associatedData = Buffer.from('LICENSE');
  const sealed = await client.encrypt({ key: 'payments/data', plaintext: content, associatedData });
  const opened = await client.decrypt({
    key: 'payments/data',
    ciphertext: sealed.ciphertext,
    associatedData,
  });
  const isHidden = !Buffer.from(sealed.ciphertext).includes(content.subarray(0, 64));
  show(
    isHidden && content.equals(opened.plaintext),
    `A256GCM round trip of ${content.length} bytes: the plaintext matches`,
  );

  standardOutput().stream.write("\n… and is denied access to another workload's key\n");
  try {
    await client.sign({ key: 'billing/invoices', algorithm: 'ES256', message: content });
    show(false, 'payments was allowed to sign with billing/invoices');
  } catch (error) {
    const reason = error instanceof LastmileError ? `${error.code} ${error.reason}` : String(error);
    show(error instanceof LastmileError && error.reason === 'POLICY_DENIED', `billing/invoices: ${reason}`);
  }

  standardOutput().stream.write('\nThe audit log records every request\n');
  const { entries = [] } = await audit.audit('Query', {
    workload: 'spiffe://example.org/ns/payments/sa/api',
    limit: 4,
  });
  for (const { leafIndex, entry } of entries.toReversed()) {
    const e = JSON.parse(Buffer.from(entry as Uint8Array).toString('utf8')) as Record<string, unknown>;
    standardOutput().stream.write(
      `        ${String(leafIndex).padStart(5)}  ${String(e['time'])}  ${String(e['decision']).padEnd(5)}  ${String(e['operation']).padEnd(8)} ${String(e['key']).padEnd(17)} ${e['decision'] === 'allow' ? `rule ${String(e['rule'])}` : String(e['reason'])}\n`,
    );
  }
  const seen = entries.map(
    ({ entry }) =>
      JSON.parse(Buffer.from(entry as Uint8Array).toString('utf8')) as {
        decision: string;
        operation: string;
      },
  );
  show(
    ['sign', 'encrypt', 'decrypt'].every((operation) =>
      seen.some((e) => e.operation === operation && e.decision === 'allow'),
    ) && seen.some((e) => e.decision === 'deny'),
    'the audit log has the three key uses and the denial',
  );
  const { receipt, entry } = await client.getReceipt(signed.log.leafIndex);
  const { verifierKey = '' } = await audit.audit('GetCheckpoint', { fresh: false });
  const proof = parseTlogProof(receipt);
  // Throws if the inclusion proof or the checkpoint's signature is invalid.
  const head = verifyTlogProof(proof, entry, [parseVerifierKey(verifierKey)]);
  show(
    proof.leafIndex === signed.log.leafIndex && head.treeSize > proof.leafIndex,
    `entry ${signed.log.leafIndex} has a valid inclusion proof for the signed checkpoint`,
  );
  keepVerifierKey(join(directory, 'log.vkey'), verifierKey);
} catch (error) {
  show(false, error instanceof Error ? `${error.name}: ${error.message}` : String(error));
} finally {
  rmSync(work, { recursive: true });
}
process.exitCode = failures === 0 ? 0 : 1;
