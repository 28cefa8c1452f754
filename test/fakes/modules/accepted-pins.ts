/** Asks OpenSC's pkcs11-tool which PIN a SoftHSM2 token has. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MODULE } from '../instance/instance-tokens.ts';

/** Logs in to a copy of the one token in `tokenDirectory`, so that a wrong PIN leaves no trace on the original. */
export function acceptedPins(tokenDirectory: string, pins: readonly string[]): string[] {
  const scratch = mkdtempSync(join(tmpdir(), 'lastmile-pin-'));
  try {
    cpSync(tokenDirectory, join(scratch, 'objects'), { recursive: true });
    writeFileSync(join(scratch, 'softhsm2.conf'), `directories.tokendir = ${scratch}/objects\n`);
    const env = { PATH: process.env['PATH'], SOFTHSM2_CONF: join(scratch, 'softhsm2.conf') };
    return pins.filter((pin) => {
      const args = ['--module', MODULE, '--login', '--pin', pin, '--list-objects', '--type', 'data'];
      const { status, stderr, error } = spawnSync('pkcs11-tool', args, { env, encoding: 'utf8' });
      if (status === 0) return true;
      if (stderr?.includes('CKR_PIN_INCORRECT')) return false;
      throw new Error(`pkcs11-tool failed: ${error ?? stderr}`);
    });
  } finally {
    rmSync(scratch, { recursive: true });
  }
}
