/** Runs the short-lived process that initialises one software token. */

import fs from 'node:fs';
import { type ChildUser, dropPrivileges } from '../../processes/child-side.ts';
import { Pin } from '../sessions/login.ts';
import { initialiseToken } from './initialise-token.ts';

/**
 * Standard input is JSON: `{ module, label, soPinFile, pinFile, user?: { uid, gid, groups } }`. The process reads the
 * PIN files and then switches to `user`, so that the token's worker owns the new files. The caller sets the working
 * directory and the environment (SOFTHSM2_CONF for SoftHSM), and never loads a module itself.
 *
 * Standard output is JSON: `{ serial, label }`. A failure prints one line to standard error and exits with code 1.
 */
interface TokenInitRequest {
  readonly module: string;
  readonly label: string;
  readonly soPinFile: string;
  readonly pinFile: string;
  readonly user?: ChildUser | undefined;
}

function readRequest(): TokenInitRequest {
  const request: unknown = JSON.parse(fs.readFileSync(0, 'utf8'));
  const { module, label, soPinFile, pinFile, user } = (request ?? {}) as Record<string, unknown>;
  for (const [name, value] of Object.entries({ module, label, soPinFile, pinFile })) {
    if (typeof value !== 'string' || value === '') throw new Error(`the request has no \`${name}\``);
  }
  return { module, label, soPinFile, pinFile, user } as TokenInitRequest;
}

try {
  const request = readRequest();
  const soPin = Pin.read({ file: request.soPinFile });
  const pin = Pin.read({ file: request.pinFile });
  dropPrivileges(request.user);
  const made = soPin.use((so) =>
    pin.use((user) =>
      initialiseToken({ module: request.module, label: request.label, soPin: so, pin: user }),
    ),
  );
  process.stdout.write(`${JSON.stringify(made)}\n`);
} catch (error) {
  process.stderr.write(`token not initialised: ${error instanceof Error ? error.message : 'not an error'}\n`);
  process.exitCode = 1;
}
