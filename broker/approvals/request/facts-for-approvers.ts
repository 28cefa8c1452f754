/**
 * Facts as approvers are shown them, and what they were shown as facts again: whoever reads an entry can compare the two.
 * Pure.
 */

/** The moment of a request is not what people agree to: asked for again a minute later it is the same act. */
const MOMENTS: Readonly<Record<string, readonly string[]>> = {
  x509: ['notBefore', 'notAfter'],
  jwt: ['iat', 'exp', 'nbf'],
};
/** What is not shown as JSON: the first lines of a change of the policy. */
const POLICY_CHANGE = /^in force: (.*)\nproposed: (.*)\n/;

/** What typed signing builds, but for the moment: a lifetime is there, and what it begins with is not. */
export function timelessFacts(type: string, facts: object): Readonly<Record<string, unknown>> {
  const moments = MOMENTS[type] ?? [];
  return Object.fromEntries(
    Object.entries(facts)
      .filter(([name]) => !moments.includes(name))
      .map(([name, value]) => [name, plain(value)]),
  );
}

/** Of the text of an act: what it says, as the facts say it. Undefined: it says nothing of this type. */
export function factsInText(type: string, text: string): Readonly<Record<string, unknown>> | undefined {
  if (type === 'policy') {
    const [, before, after] = POLICY_CHANGE.exec(text) ?? [];
    return before === undefined || after === undefined ? undefined : { before, after };
  }
  let content: unknown;
  try {
    content = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
  if (!isObject(content)) return undefined;
  switch (type) {
    case 'jwt': {
      // Approvers see claims as they are signed; conditions see an audience as a list, and the rest beside them.
      const { claims, ...rest } = content;
      return isObject(claims) ? { ...claims, aud: listOf(claims['aud']), ...rest } : undefined;
    }
    case 'dsse': {
      const { payload: _payload, ...facts } = content;
      return facts;
    }
    default:
      return content;
  }
}

function listOf(audience: unknown): unknown {
  if (audience === undefined) return [];
  return Array.isArray(audience) ? audience : [audience];
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Whole numbers of facts are bigints; beyond what JSON holds exactly they are marked, so that none is like a text. */
function plain(value: unknown): unknown {
  if (typeof value === 'bigint')
    return Number.isSafeInteger(Number(value)) ? Number(value) : { integer: value.toString() };
  if (value instanceof Date) return value.toISOString();
  if (Array.isArray(value)) return value.map(plain);
  if (isObject(value))
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, plain(member)]));
  return value;
}
