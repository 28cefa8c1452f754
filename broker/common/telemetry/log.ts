/** The operational log, which is the broker's diagnostic output. */

import { pino } from 'pino';
import { standardError } from '../fs/standard-streams.ts';
import { isStderrJournal, withPriority } from './journal.ts';

export type LogLevel = 'info' | 'warn' | 'error';
/** `message` must be constant. Put variable data in `fields`. */
export type Log = (level: LogLevel, message: string, fields?: Record<string, string | number>) => void;

function writeLine(line: string): void {
  standardError().stream.write(line);
}

/** Writes JSON lines to standard error, and redacts fields whose names suggest a secret. This log is not evidence. */
export function createLog(): Log {
  let writing: LogLevel = 'info';
  const journal = { write: (line: string) => writeLine(withPriority(writing, line)) };
  const logger = pino(
    {
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (level) => ({ level }) },
      redact: {
        paths: ['pin', 'soPin', 'password', 'key.pem', 'token.pin', 'privateKey', 'plaintext'],
        censor: '[cut]',
      },
    },
    isStderrJournal(process.env) ? journal : { write: writeLine },
  );
  return (level, message, fields) => {
    writing = level;
    logger[level](fields ?? {}, message);
  };
}

const LEVELS: readonly LogLevel[] = ['info', 'warn', 'error'];

/** Wraps `log` so that it drops lines below a minimum level, initially `first`. */
export function withMinimumLevel(
  first: LogLevel,
  log: Log,
): { log: Log; setLogLevel(level: LogLevel): void } {
  let minimum = first;
  return {
    log: (level, message, fields) => {
      if (LEVELS.indexOf(level) >= LEVELS.indexOf(minimum)) log(level, message, fields);
    },
    setLogLevel: (level) => {
      minimum = level;
    },
  };
}
