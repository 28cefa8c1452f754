/** Builds and edits Kubernetes manifests without a cluster. */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import type { Manifest } from './pod.ts';
import { REPOSITORY } from './releases.ts';

export const SHIPPED = join(REPOSITORY, 'deploy/kubernetes');

/** Runs kubectl with an empty configuration, so that it contacts no cluster. */
export function kubectl(cwd: string, args: readonly string[]): readonly Manifest[] {
  const env = { PATH: process.env['PATH'], HOME: cwd, KUBECONFIG: '/dev/null' };
  const printed = execFileSync('kubectl', args, { cwd, env, encoding: 'utf8', stdio: 'pipe' });
  return parseAllDocuments(printed).map((document) => document.toJS() as Manifest);
}

export const edited = (
  manifests: readonly Manifest[],
  from: string | RegExp,
  to: string,
): readonly Manifest[] => JSON.parse(JSON.stringify(manifests).replace(from, to));
