import { readFileSync } from 'node:fs';
import type { dropPermissions } from '../../../../hsm-adapters/processes/child-side.ts';

/** The intruder's targets. Read at load time, before any permission is dropped. */
export interface Targets {
  readonly pinFile: string;
  readonly stateDirectory: string;
  readonly stateFile: string;
  /** Files, by name, that a role may read at startup only if it needs them. */
  readonly reads: Readonly<Record<string, string>>;
  /** A symlink to another token's PIN, in a folder that every role may read. */
  readonly linkOut: string;
  /** Writable for every user: only its permissions keep a child from writing there. */
  readonly scratch: string;
  readonly addOn: string;
  readonly tcpPort: number;
  readonly unixSocket: string;
  /** A process of another role. */
  readonly siblingPid: number;
  /** The roles whose real program keeps `net` when it connects to the broker. */
  readonly networkRoles: readonly string[];
  /** The permissions that each role's real program drops. */
  readonly drops: Readonly<Record<string, Parameters<typeof dropPermissions>[0]>>;
}

/** Reads targets.json from this file's directory. */
export function readTargets(): Targets {
  return JSON.parse(readFileSync(new URL('targets.json', import.meta.url), 'utf8')) as Targets;
}
