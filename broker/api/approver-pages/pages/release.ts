/** Renders the requester's verified claims and a checksum list in the browser. */

import { fields, identity, node } from './request.ts';

type Claims = Readonly<Record<string, string>>;

/** The GitHub and GitLab claims that identify a run, in reading order. */
const LEADING = new Map([
  ['repository', 'Repository'],
  ['project_path', 'Project'],
  ['ref', 'Ref'],
  ['ref_type', 'Ref type'],
  ['sha', 'Commit'],
  ['run_id', 'Run'],
  ['pipeline_id', 'Pipeline'],
  ['actor', 'Started by'],
  ['user_login', 'Started by'],
  ['issued by', 'Issued by'],
]);
const PREVIEWED_FILES = 3;

/** Returns the rows of the claims that identify the run, and those of the others. */
function rowsOf(claims: Claims): readonly [[string, Node][], [string, Node][]] {
  const names = Object.keys(claims);
  const bare = (name: string): string => name.slice(name.indexOf(':') + 1);
  const row = (name: string): [string, Node] => {
    const [value = '', type] = [claims[name], claims[`${name}_type`]];
    const isTag = bare(name) === 'ref' && (type ? type === 'tag' : value.startsWith('refs/tags/'));
    const label = isTag ? 'Tag' : LEADING.get(bare(name));
    return [
      label && name.includes(':') ? `${label} (${name.split(':')[0]})` : (label ?? name),
      identity(value),
    ];
  };
  return [
    [...LEADING.keys()].flatMap((claim) => names.filter((name) => bare(name) === claim)).map(row),
    names.filter((name) => !LEADING.has(bare(name))).map(row),
  ];
}

/** `bound` must come from the signed document. */
export function boundPart(bound: Claims): Node[] {
  const rows = rowsOf(bound).flat();
  return rows.length === 0 ? [] : [fields(rows)];
}

export function unboundPart(claims: Claims, bound: Claims): Node[] {
  // Either name can have the form `ISSUER:CLAIM`.
  const unbound = Object.entries(claims).filter(
    ([name, value]) =>
      !Object.keys(bound).some(
        (one) =>
          one === name || (bound[one] === value && (one.endsWith(`:${name}`) || name.endsWith(`:${one}`))),
      ),
  );
  if (unbound.length === 0) return [];
  const [leading, others] = rowsOf(Object.fromEntries(unbound));
  const note = node('p', 'small', 'Uses of this approval may have other values.');
  if (others.length === 0 || (leading.length <= 1 && Object.keys(bound).length === 0))
    return [note, fields([...leading, ...others])];
  return [note, fields(leading), folded(`Other claims (${others.length})`, fields(others))];
}

/** Renders a list in `sha256sum` form, after the caller has checked it against the document's digest. */
export function manifestPart(bytes: Uint8Array, count: number): Node[] {
  const lines = new TextDecoder().decode(bytes).replace(/\n$/, '').split('\n');
  const files = lines.map((line) => /^([0-9a-f]+) {2}(.+)$/s.exec(line)).filter((file) => file !== null);
  if (lines.length !== count || files.length !== count)
    throw new Error('the list does not have the files that this request counts: do not approve it');
  const preview = files.slice(0, PREVIEWED_FILES).map(([, , name = '']) => node('li', '', identity(name)));
  const others = count - preview.length;
  if (others > 0) preview.push(node('li', '', node('strong', '', `and ${others} more`)));
  const all = node('ol', 'lines');
  for (const [, digest = '', name = ''] of files)
    all.append(node('li', '', node('span', 'line-text', name, node('div', 'digest', digest))));
  return [
    node('div', 'claim', node('p', '', 'Names are the requester’s claim'), node('ul', '', ...preview)),
    folded(count === 1 ? 'Its digest' : `All ${count} files and their digests`, all),
  ];
}

function folded(summary: string, content: Node): Node {
  return node('details', '', node('summary', '', summary), content);
}
