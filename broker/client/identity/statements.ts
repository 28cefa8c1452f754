/** Reads files of signed statements, and selects those that each request needs. */

import { SerialWork } from '../../base/serial-work.ts';
import { readText } from '../../common/text/read-file.ts';
import {
  fitsOneCredential,
  MAX_STATEMENT_BYTES,
  ownSubject,
  predicateTypeDigest,
  requestDigest,
  SUBJECT,
  splitJsonObjects,
  subjectDigests,
} from '../../proto/statements.ts';
import { invalidRequest } from '../transport/errors.ts';
import type { IdentityOptions } from '../transport/identity-options.ts';

const MAX_FILE_BYTES = 64 << 20;
/** Concurrent attestations of one client, well below the broker's limits on challenges and on the verifier's queue. */
const CONCURRENCY = 8;

/** Decoded but not verified. */
export interface Statement {
  readonly file: string;
  readonly content: Buffer;
  readonly predicateType: string;
  readonly subjects: readonly string[];
}

/** The statements of one credential. */
export interface StatementGroup {
  read(): Promise<readonly Statement[]>;
  /** Runs an attestation when the client has capacity for it. */
  inTurn(attest: () => Promise<void>): Promise<void>;
}

export interface Statements {
  /** Its files are read for each attestation, so that a newer scan takes effect. */
  readonly common: StatementGroup;
  /** Empty if all statements fit into one credential. Subjects of the same statements share a group. */
  readonly bySubject: ReadonlyMap<string, StatementGroup>;
}

/** @throws LastmileError REQUEST_INVALID */
export async function openStatements(
  { statements: files = [], statementSubject: named = '' }: IdentityOptions,
  spiffeId: string,
): Promise<Statements | undefined> {
  if (!Array.isArray(files) || files.some((file) => typeof file !== 'string'))
    throw invalidRequest('statements must be a list of file names');
  const all = await readStatements(files);
  if (named !== '' && !all.some(({ subjects }) => subjects.includes(named)))
    throw invalidRequest(
      `no statement lists ${named}${SUBJECT.test(named) ? '' : ': write it as sha256:HEX'}`,
    );
  if (all.length === 0) return undefined;
  const fits = fitsOneCredential(all.map((one) => one.content));
  const isCommon = ({ subjects }: Statement): boolean =>
    fits || ownSubject(subjects, named, spiffeId) !== undefined;
  const commonFiles = all.filter(isCommon).map(({ file }) => file);
  const attestations = new SerialWork();
  let submitted = 0;
  const groupOf = (more: readonly Statement[]): StatementGroup => ({
    read: async () => [...(await readStatements(commonFiles)).filter(isCommon), ...more],
    inTurn: (attest) => attestations.enqueue(attest, String(submitted++ % CONCURRENCY)),
  });
  const indexes = new Map<string, number[]>();
  for (const [i, one] of all.entries())
    for (const subject of isCommon(one) ? [] : new Set(one.subjects))
      indexes.set(subject, [...(indexes.get(subject) ?? []), i]);
  const groups = new Map(
    [...indexes.values()].map((list) => [list.join(), groupOf(list.map((i) => all[i]!))]),
  );
  return {
    common: groupOf([]),
    bySubject: new Map([...indexes].map(([subject, list]) => [subject, groups.get(list.join())!])),
  };
}

/**
 * If the statements exceed a credential's limits, omits those that the broker would ignore, such as a large SBOM.
 * @param types from the challenge; empty if the broker does not list them
 * @throws LastmileError REQUEST_INVALID
 */
export function statementsToSend(
  all: readonly Statement[],
  types: readonly string[],
): { readonly contents: Buffer[]; readonly ignored: string[] } {
  const sendsAll = types.length === 0 || fitsOneCredential(all.map((one) => one.content));
  const contents: Buffer[] = [];
  const ignored: string[] = [];
  for (const { file, content, predicateType } of all) {
    if (!sendsAll && !types.includes(predicateTypeDigest(predicateType))) {
      ignored.push(`no source has the predicate type of a statement in ${file}`);
      continue;
    }
    if (content.length > MAX_STATEMENT_BYTES)
      throw invalidRequest(`a statement in ${file} is larger than 1 MiB`);
    contents.push(content);
  }
  return { contents, ignored };
}

/** Returns what a Sign or SignDsse request is about. Later validation reports a malformed request. */
export function artefactOf({
  digest,
  message,
  payload,
}: Record<string, Uint8Array | undefined>): string | undefined {
  try {
    if (payload !== undefined) return subjectsIn(Buffer.from(payload))[0];
    return digest === undefined ? requestDigest('message', message!) : requestDigest('digest', digest);
  } catch {
    return undefined;
  }
}

const subjectsIn = (payload: Buffer): string[] => subjectDigests(JSON.parse(payload.toString()).subject);

/** A file holds one JSON value, or one on each line. */
export async function readStatements(files: readonly string[]): Promise<Statement[]> {
  const found = new Map<string, Statement>();
  for (const file of new Set(files)) {
    const text = await readText(file, MAX_FILE_BYTES).catch((error: Error) => {
      throw invalidRequest(`cannot read the statement ${file}: ${error.message}`);
    });
    for (const value of splitJsonObjects(text)) {
      const content = Buffer.from(value);
      try {
        const json = JSON.parse(value);
        const { subject, predicateType } = JSON.parse(
          Buffer.from((json.dsseEnvelope ?? json).payload, 'base64').toString(),
        );
        found.set(value, {
          file,
          content,
          predicateType: String(predicateType),
          subjects: subjectDigests(subject),
        });
      } catch {
        throw invalidRequest(
          `${file} is not a signed in-toto statement: give a DSSE envelope or a Sigstore bundle`,
        );
      }
    }
  }
  return [...found.values()];
}
