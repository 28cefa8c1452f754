/** Gives a worker access to its PIN file, credential or command, without reading the PIN. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import type { PinReference } from '../adapter.ts';
import { redactPinCommand } from '../pin-command-name.ts';
import { startProcess } from '../processes/start-process.ts';
import type { WorkerStart } from '../protocol/worker-frames.ts';

/** Describes how a worker obtains the PIN. The PIN never enters the broker process. */
export interface PinSource {
  /** The PIN's name in the login ledger. It is stable across restarts for the same configuration. */
  readonly reference: string;
  readonly start: WorkerStart['pin'];
  /** The file that the worker is allowed to read. */
  readonly file: string | undefined;
  /** Runs the PIN command with its standard output connected to the worker's descriptor 5, or 6 for the next PIN. */
  readonly wire: ((parentEnd: Duplex) => void) | undefined;
}

class PinSourceError extends Error {
  override readonly name = 'PinSourceError';
}

/** Outside systemd, decrypts a credential as the unit would. Throws if there is nothing to decrypt. */
export function pinSource(
  reference: PinReference,
  log: (line: string) => void,
  credentialsDirectory: string | undefined = process.env.CREDENTIALS_DIRECTORY,
): PinSource {
  switch (reference.kind) {
    case 'none':
      return { reference: pinName(reference), start: 'none', file: undefined, wire: undefined };
    case 'file':
      return fromFile(reference, reference.path);
    case 'credential': {
      if (credentialsDirectory === undefined || credentialsDirectory === '') {
        const { encrypted } = reference;
        if (encrypted !== undefined && existsSync(encrypted)) {
          const argv = ['systemd-creds', 'decrypt', encrypted, '-'];
          return { ...pinSource({ kind: 'command', argv }, log), reference: pinName(reference) };
        }
        const name = shownCredential(reference);
        throw new PinSourceError(
          `PIN \`${name}\`: no systemd credentials are available; add LoadCredential= to the unit, encrypt the PIN with systemd-creds to credentials/${name} beside lastmile.yaml, or set \`pin: { file: FILE }\``,
        );
      }
      if (!/^[\w.-]+$/.test(reference.name) || /^\.+$/.test(reference.name)) {
        throw new PinSourceError(`PIN \`${reference.name}\`: not the name of a systemd credential`);
      }
      return fromFile(reference, join(credentialsDirectory, reference.name));
    }
    case 'command': {
      const { argv } = reference;
      if (argv.length === 0) throw new Error('PIN: the command is empty');
      return {
        reference: pinName(reference),
        start: { descriptor: 5 },
        file: undefined,
        wire: (parentEnd) => runPinCommand(argv, parentEnd, log),
      };
    }
    default:
      return reference satisfies never;
  }
}

function shownCredential({ name, mayBeSecret }: Extract<PinReference, { kind: 'credential' }>): string {
  return mayBeSecret ? 'NAME' : name;
}

export function pinName(pin: PinReference | undefined): string {
  if (pin === undefined) return '';
  if (pin.kind === 'none') return 'none';
  if (pin.kind === 'command') return redactPinCommand(`command:${JSON.stringify(pin.argv)}`);
  return `${pin.kind}:${pin.kind === 'file' ? pin.path : pin.name}`;
}

/** True if the name of the source may be the PIN itself, and names nothing. Its `pinName` must not be recorded. */
export function mayBeMisplacedPin(pin: PinReference | undefined): boolean {
  if (pin?.kind !== 'file' && pin?.kind !== 'credential') return false;
  if (!pin.mayBeSecret) return false;
  if (pin.kind === 'file') return !existsSync(pin.sealed ?? pin.path);
  const directory = process.env.CREDENTIALS_DIRECTORY;
  return !existsSync(directory ? join(directory, pin.name) : (pin.encrypted ?? ''));
}

function fromFile(pin: Exclude<PinReference, { kind: 'command' | 'none' }>, file: string): PinSource {
  const { mayBeSecret } = pin;
  // `workerFlags` refuses these characters too, but quotes the path.
  if (mayBeSecret && /[*,]/.test(file)) {
    throw new PinSourceError('a PIN file with `*` or `,` in its path cannot be granted');
  }
  return {
    reference: pinName(pin),
    start: { file, ...(mayBeSecret && { mayBeSecret }) },
    file,
    wire: undefined,
  };
}

const PIN_COMMAND_LIMIT_MS = 30_000;

/** Uses no shell and only a fixed PATH. Discards standard error, because a failing command may print secrets. */
function runPinCommand(argv: readonly string[], output: Duplex, log: (line: string) => void): void {
  const [program = '', ...rest] = argv;
  const command = startProcess(program, rest, {
    cwd: '/',
    env: { PATH: '/usr/local/bin:/usr/bin:/bin' },
    stdio: ['ignore', output, 'ignore'],
    timeout: PIN_COMMAND_LIMIT_MS,
    killSignal: 'SIGKILL',
  });
  command.once('error', (error) => log(`PIN command \`${program}\`: ${error.message}`));
  command.once('exit', (code, signal) => {
    if (code !== 0) log(`PIN command \`${program}\` ended with ${signal ?? `code ${code}`}`);
  });
}
