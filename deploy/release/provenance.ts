/** Creates, signs and verifies a release's SLSA v1 provenance, as an in-toto Statement v1. */

import { createHash, type KeyObject } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { parsed, signedEnvelope, verifiedPayload } from './dsse.ts';
import { ReleaseError } from './release-error.ts';

export const STATEMENT_FILE = 'provenance.json';
export const ENVELOPE_FILE = 'provenance.dsse.json';

const PAYLOAD_TYPE = 'application/vnd.in-toto+json';
const STATEMENT_TYPE = 'https://in-toto.io/Statement/v1';
const PREDICATE_TYPE = 'https://slsa.dev/provenance/v1';
/** Identifies a build by `npm run package` in a clone. See docs/guides/verify-a-release.md. */
const BUILD_TYPE = 'urn:lastmile:build:package:v1';

const statementSchema = z.object({
  _type: z.literal(STATEMENT_TYPE),
  // Only plain file names, so that a statement cannot refer outside the release directory.
  subject: z
    .array(
      z.object({ name: z.string().regex(/^\w[\w.+-]*$/), digest: z.object({ sha256: z.hash('sha256') }) }),
    )
    .min(1),
  predicateType: z.literal(PREDICATE_TYPE),
  predicate: z.object({
    buildDefinition: z.object({
      buildType: z.literal(BUILD_TYPE),
      externalParameters: z.object({ commit: z.hex(), platform: z.string() }),
    }),
  }),
});

interface Build {
  readonly commit: string;
  readonly platform: string;
  /** Each input's SHA-256, hex. */
  readonly inputs: Readonly<Record<string, string>>;
  /** Each tool's version line. */
  readonly tools: Readonly<Record<string, string>>;
}

interface Release {
  readonly commit: string;
  readonly files: readonly { readonly name: string; readonly sha256: string }[];
}

/** SHA-256, hex. */
export function digestOf(file: string): string {
  return createHash('sha256').update(readFileSync(file)).digest('hex');
}

/**
 * The statement has no time or host, so rebuilding the commit reproduces it. The signing key identifies the builder.
 */
export function statementOf(directory: string, names: readonly string[], build: Build): object {
  const { commit, platform, inputs, tools } = build;
  const described = (name: string, sha256: string) => ({ name, digest: { sha256 } });
  return {
    _type: STATEMENT_TYPE,
    subject: names.map((name) => described(name, digestOf(join(directory, name)))),
    predicateType: PREDICATE_TYPE,
    predicate: {
      buildDefinition: {
        buildType: BUILD_TYPE,
        externalParameters: { commit, platform },
        internalParameters: { tools },
        resolvedDependencies: [
          { name: 'source', digest: { gitCommit: commit } },
          ...Object.entries(inputs).map(([name, sha256]) => described(name, sha256)),
        ],
      },
      runDetails: { builder: { id: 'urn:lastmile:builder:clone' } },
    },
  };
}

/**
 * Writes the signed envelope next to the statement, after checking the files against it.
 *
 * @throws ReleaseError
 */
export function signRelease(directory: string, key: KeyObject): void {
  const statement = readRequired(directory, STATEMENT_FILE, 'build a release with `npm run package`');
  checkFiles(statement, directory);
  writeFileSync(join(directory, ENVELOPE_FILE), signedEnvelope(PAYLOAD_TYPE, statement, key));
}

/**
 * Returns the release if one of `keys` signed its provenance and the directory holds exactly the listed files.
 *
 * @param commit the full commit id to require, or undefined to accept any
 * @throws ReleaseError
 */
export function verifyRelease(
  directory: string,
  keys: readonly KeyObject[],
  commit: string | undefined,
): Release {
  const envelope = readRequired(
    directory,
    ENVELOPE_FILE,
    'the release is not signed (`npm run package:sign`)',
  );
  const statement = verifiedPayload(envelope, PAYLOAD_TYPE, keys);
  const release = checkFiles(statement, directory);
  const plain = join(directory, STATEMENT_FILE);
  if (existsSync(plain) && !readFileSync(plain).equals(statement))
    throw new ReleaseError('DIGEST_MISMATCH', `${STATEMENT_FILE} is not the statement that was signed`);
  if (commit !== undefined && commit !== release.commit)
    throw new ReleaseError('COMMIT_MISMATCH', `it was built from ${release.commit}, not from ${commit}`);
  return release;
}

function checkFiles(statement: Uint8Array, directory: string): Release {
  const { subject, predicate } = parsed(statementSchema, statement, 'the provenance of a Lastmile package');
  const files = subject.map(({ name, digest }) => ({ name, sha256: digest.sha256 }));
  for (const { name, sha256 } of files) {
    const found = createHash('sha256')
      .update(readRequired(directory, name, 'fetch the whole release'))
      .digest('hex');
    if (found !== sha256)
      throw new ReleaseError(
        'DIGEST_MISMATCH',
        `${name} has SHA-256 ${found}, but the provenance lists ${sha256}: do not install it`,
      );
  }
  // Reject extra files: an install command with `lastmile-*.tar.gz` would pick up an unsigned archive.
  const known = [STATEMENT_FILE, ENVELOPE_FILE, ...files.map(({ name }) => name)];
  const others = readdirSync(directory).filter((name) => !known.includes(name));
  if (others.length > 0)
    throw new ReleaseError(
      'FILE_UNSIGNED',
      `the provenance does not name ${JSON.stringify(others)}: keep a release in a directory of its own`,
    );
  return { commit: predicate.buildDefinition.externalParameters.commit, files };
}

function readRequired(directory: string, name: string, advice: string): Buffer {
  const file = join(directory, name);
  if (!existsSync(file)) throw new ReleaseError('FILE_MISSING', `there is no ${file}: ${advice}`);
  return readFileSync(file);
}
