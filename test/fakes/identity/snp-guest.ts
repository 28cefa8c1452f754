/** Stands in for an SEV-SNP guest's kernel, so that the script in docs/guides/attest-an-enclave.md can run. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Filling } from '../commands/guide.ts';
import { type createSnp, SNP_MEASUREMENT, signReport } from '../snp.ts';

/** Returns the guide's replacements. A program that signs `inblob` takes the place of configfs. */
export function installSnpGuest(snp: Awaited<ReturnType<typeof createSnp>>, directory: string): Filling {
  mkdirSync(directory);
  writeFileSync(join(directory, 'key.der'), snp.certificates[0]!, 'base64');
  writeFileSync(
    join(directory, 'outblob.cjs'),
    `const report = Buffer.from('${snp.report(Buffer.alloc(64, 0xff)).toString('hex')}', 'hex');
report.set(require('node:fs').readFileSync(0), 0x50);
process.stdout.write((${signReport})(report, ${JSON.stringify(snp.keyPem)}));`,
  );
  return {
    YOUR_MEASUREMENT: SNP_MEASUREMENT,
    '/etc/snp': directory,
    '/sys/kernel/config/tsm/report': directory,
    rmdir: 'rm -r',
    'base64 -w0 "$request/outblob"': `'${process.execPath}' '${directory}/outblob.cjs' < "$request/inblob" | base64 -w0`,
  };
}
