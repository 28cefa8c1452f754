import { describe, expect, it } from 'vitest';
import type { Operation } from '../operations.ts';
import { compileExpression, type ExpressionKind } from './expression.ts';

const EVERY: readonly Operation[] = [
  'sign',
  'verify',
  'sign-jwt',
  'sign-certificate',
  'sign-dsse',
  'encrypt',
];

const compiled = (
  text: string,
  kind: ExpressionKind = 'condition',
  operations: readonly Operation[] = EVERY,
) => compileExpression(text, kind, { profiles: ['web', 'ca'], operations });
const refusal = (text: string, kind?: ExpressionKind, operations?: readonly Operation[]): string => {
  const result = compiled(text, kind, operations);
  return result.ok ? 'accepted' : result.message;
};

/** The loader rejects a comparison that can never be true, and suggests the correct form. */
describe('comparisons that can never be true', () => {
  it.each([
    [
      'request.jwt.aud == "https://evil"',
      '`request.jwt.aud` is a list of strings, and is never equal to a string: write `"https://evil" in request.jwt.aud`',
    ],
    [
      '"https://evil" != request.jwt.aud',
      '`"https://evil"` is a string, and is always unequal to `request.jwt.aud`, a list of strings: write `!("https://evil" in request.jwt.aud)`',
    ],
    [
      'request.jwt["aud"] == request.jwt.iss',
      '`request.jwt["aud"]` is a list of strings, and is never equal to `request.jwt.iss`, a string: write `request.jwt.iss in request.jwt["aud"]`',
    ],
    [
      'true || request.jwt.lifetime == 900',
      '`request.jwt.lifetime` is a duration, and is never equal to an integer: write `request.jwt.lifetime == duration("900s")`',
    ],
    [
      'request.jwt.lifetime <= "15m"',
      '`request.jwt.lifetime` is a duration, and cannot be compared with a string: write `request.jwt.lifetime <= duration("15m")`',
    ],
    [
      'request.jwt.exp < now',
      '`request.jwt.exp` is an integer, and cannot be compared with `now`, a timestamp',
    ],
    [
      'request.jwt.exp == "1700000000"',
      '`request.jwt.exp` is an integer, and is never equal to a string: write `request.jwt.exp == 1700000000`',
    ],
    [
      'request.x509.notAfter > "2027-01-01T00:00:00Z"',
      'cannot be compared with a string: write `request.x509.notAfter > timestamp("2027-01-01T00:00:00Z")`',
    ],
    [
      'request.x509.ca == "true"',
      '`request.x509.ca` is a boolean, and is never equal to a string: write `request.x509.ca`',
    ],
    ['request.x509.ca != "true"', 'write `!request.x509.ca`'],
    [
      'request.jwt.sub == null',
      '`request.jwt.sub` is a string, and is never equal to null: write `!has(request.jwt.sub)`',
    ],
    ['5 in request.jwt.aud', '`5` is an integer, and is never in `request.jwt.aud`: each item is a string'],
    [
      '"evil" in request.jwt.iss',
      '`request.jwt.iss` is a string, but `in` requires a list or a map: write `request.jwt.iss.contains("evil")`',
    ],
    ['request.jwt.aud == ["a", 5]', 'List elements must have the same type'],
    ['request.jwt.aud == [5]', '`request.jwt.aud` is a list of strings, and is never equal to a list'],
    [
      'request.x509.keyUsage == ["digitalsignature"]',
      '`request.x509.keyUsage` is never equal to `["digitalsignature"]`: did you mean "digitalSignature"?',
    ],
    ['"KeyCertSign" in request.x509.keyUsage', 'did you mean "keyCertSign"?'],
    [
      'request.x509.possession == "CSR"',
      '`request.x509.possession` is never equal to `"CSR"`: did you mean "csr"?',
    ],
    ['request.x509.publicKey.type == "EC"', 'It is one of RSA, P-256'.toLowerCase()],
    ['request.x509.profile == "wep"', 'did you mean "web"? It is one of web, ca'],
    ['request.x509.subject == {"CommonName": "a"}', 'there is no field `CommonName`'],
    [
      'request.content in ["message", "digets"]',
      '`request.content` is never equal to `"digets"`: did you mean "digest"?',
    ],
    ['request.operation == "sign_jwt"', 'did you mean "sign-jwt"?'],
    ['request.algorithm == "EdDSA"', 'did you mean "Ed25519"?'],
    [
      'request.algorithm != "es256"',
      '`request.algorithm` is always unequal to `"es256"`: did you mean "ES256"?',
    ],
    ['"sev-snp" in evidence', '`"sev-snp"` is a string, and is never in `evidence`: it is one of x509-svid'],
    [
      'connection.peerAddress == "::ffff:10.0.0.7"',
      '`connection.peerAddress` is never equal to `"::ffff:10.0.0.7"`: write "10.0.0.7"',
    ],
    ['connection.peerAddress in ["10.0.0.7", "2001:DB8::1"]', 'write "2001:db8::1"'],
    ['connection.peerAddress == "10.0.0.0/8"', 'it is a single IP address'],
    ['connection.peerAddress.startsWith("::ffff:10.")', 'write `startsWith("10.")`'],
    ['evidence.exists(e, e == "x509svid")', '`e` is never equal to `"x509svid"`: did you mean "x509-svid"?'],
    [
      'request.dsse.subjects.exists(s, s.name == ["app"])',
      '`s.name` is a string, and is never equal to a list',
    ],
    [
      'request.dsse.subjects.all(s, s.digest.all(name, name == 256))',
      '`name` is a string, and is never equal to an integer',
    ],
    ['"a" == 5 || request.bytes > 5', 'no such overload: string == int'],
  ])('rejects %s', (text, message) => {
    expect(refusal(text).toLowerCase()).toContain(message.toLowerCase());
  });
});

describe('expressions that fail for every request', () => {
  it.each([
    [
      'request.jwt.aud.startsWith("https://")',
      '`request.jwt.aud` is a list of strings, which has no startsWith(): write `request.jwt.aud.exists(x, x.startsWith("https://"))`, or `all`',
    ],
    ['request.jwt.aud.contains("a")', 'which has no contains()'],
    ['request.jwt.iss.all(c, c == "a")', '`request.jwt.iss` is a string, but all() requires a list or a map'],
    ['request.jwt.aud.https == "a"', '`request.jwt.aud` is a list of strings, which has no field `https`'],
    ['request.jwt.aud["0"] == "a"', '`"0"` is a string, but must be an integer index'],
    ['request.jwt.iss[0] == "a"', '`request.jwt.iss` is a string, which cannot be indexed'],
    [
      'request.jwt.iat + "s" == "1s"',
      '`request.jwt.iat` is an integer, and `+` cannot combine it with a string',
    ],
    ['request.jwt.iat + 1.5 > 2.0', 'cannot combine it with a number: convert the integer with `double()`'],
    ['request.jwt.lifetime * 2 > duration("1s")', 'is a duration, and `*` cannot combine it with an integer'],
    ['request.jwt.lifetime.matches("1")', '`request.jwt.lifetime` is a duration, but must be a string'],
    ['request.jwt.iat.getHours() == 3', '`request.jwt.iat` is an integer, but must be a timestamp'],
    [
      'request.x509.ca.size() == 1',
      '`request.x509.ca` is a boolean, but must be a string, list, map or bytes',
    ],
    ['!request.x509.dns', '`request.x509.dns` is a list of strings, but must be a boolean'],
    ['request.x509.profile && true', '`request.x509.profile` is a string, but must be a boolean'],
    ['request.x509.profile ? true : false', 'but must be a boolean'],
    ['-request.jwt.iss == 1', 'but must be a number'],
    ['request.jwt.aud.exists(a, a)', '`a` is a string, but must be a boolean'],
    ['5 in request.x509.subject', '`5` is an integer, but must be a string key'],
    ['request.x509.dns', 'is a list of strings, but must be a boolean'],
  ])('rejects the policy condition %s and explains why it cannot be evaluated', (text, message) => {
    expect(refusal(text)).toContain(message);
  });

  it.each([
    ['unique', 'request.jwt.aud', 'is a list of strings, but must be a string or an integer'],
    ['unique', 'request.x509.notBefore', 'is a timestamp'],
    ['monotonic', 'request.jwt.sub', 'is a string, but must be an integer'],
    ['monotonic', 'request.jwt.lifetime', 'is a duration'],
  ] as const)('rejects the %s guard %s', (kind, text, message) => {
    expect(refusal(text, kind)).toContain(message);
  });
});

describe('fields that never exist', () => {
  it.each([
    ['request.x509.dnsNames == []', '`request.x509` has no field `dnsNames`: '],
    ['has(request.x509.dnsName)', '`request.x509` has no field `dnsName`: '],
    ['request.x509["profil"] == "web"', 'did you mean `profile`?'],
    ['"CommonName" in request.x509.subject', '`request.x509.subject` has no field `CommonName`'],
    ['request.x509.publicKey.size == 2048', 'has no field `size`: its fields are type, bits, sha256'],
    [
      'request.x509.serial == "01"',
      '`request.x509` has no field `serial`: it is generated after the policy decision',
    ],
    ['request.jwt.jti == "a"', '`request.jwt` has no field `jti`: it is generated after the policy decision'],
    ['has(request.jwt.jti)', 'has no field `jti`'],
    [
      'request.jwt.header.alg == "ES256"',
      'has no field `alg`: it is determined by the key; use `request.algorithm`',
    ],
    ['request.dsse.predicate.builder == "a"', '`request.dsse` has no field `predicate`'],
    ['request.dsse.subjects.all(s, has(s.digests))', '`s` has no field `digests`: did you mean `digest`?'],
  ])('rejects the policy expression %s because it refers to a nonexistent field', (text, message) => {
    expect(refusal(text)).toContain(message);
  });

  it("rejects a condition that reads a request field which the rule's operations lack, or reads `key` for the `random` operation", () => {
    expect(refusal('request.jwt.iss == "a"', 'condition', ['sign'])).toContain(
      "`request` has no field `jwt`: it exists only for `sign-jwt`, which is not in the rule's `operations`",
    );
    expect(refusal('has(request.jwt)', 'condition', ['sign', 'sign-jwt'])).toBe('accepted');
    expect(refusal('key.name == "a"', 'condition', ['random'])).toContain(
      'is empty, because `random` uses no key',
    );
  });
});

describe('satisfiable expressions', () => {
  it.each([
    'request.jwt.aud == ["https://bank.example"] && request.jwt.lifetime <= duration("15m")',
    'request.jwt.lifetime <= 900 && 60 < request.jwt.lifetime',
    '"a" in request.jwt.aud || request.jwt.aud == [] || size(request.jwt.aud) == 1',
    'request.jwt.aud[0] == "a" && request.jwt.aud.all(a, a.matches("^https://")) && request.jwt.aud.map(a, a.size()) == [20]',
    'request.jwt.role == "admin" || request.jwt.role == ["admin"] || request.jwt.role == null || request.jwt.role == 5',
    'request.jwt.scope.read == true && request.jwt["x y"] in ["a"] && "a" in request.jwt.scope',
    'has(request.jwt.sub) && !has(request.jwt.nbf) && request.jwt.header.typ == "at+jwt"',
    'request.jwt.iat == 5.0 && request.jwt.exp - request.jwt.iat < 900 && double(request.jwt.iat) / 2.0 < 5.5',
    'request.jwt.all(name, name.size() > 2 && name != "admin")',
    'dyn(request.jwt.aud) == "https://evil" || dyn(request.content) == "anything"',
    'type(request.jwt.aud) == list && string(request.jwt.iat) == "5"',
    'request.x509.ca || request.x509.dns.all(name, name.startsWith("api."))',
    'request.x509.keyUsage == ["digitalSignature"] && "1.2.3.4" in request.x509.extKeyUsage',
    'request.x509.subject == {"CN": "a", "O": "b"} && request.x509.subject["CN"] == request.x509.subject.O',
    'request.x509.notAfter - request.x509.notBefore < duration("1h") && request.x509.notAfter < now + duration("1h")',
    'request.x509.notBefore.getFullYear() == 2027 && request.x509.dns == request.x509.email',
    'request.x509.profile in ["web", "ca"] && request.x509.publicKey.bits >= 2048',
    'request.dsse.subjects[0].digest == {"sha256": "b"} || request.dsse.subjects[0].digest["sha256"] == "c"',
    'request.dsse.subjects.all(s, s.digest.all(name, name == "sha256") && has(s.digest.sha256))',
    '"a" == "b" || "prod" != "prod"',
    'request.content != "message" && request.operation in ["sign", "verify"] && request.algorithm != ""',
    '"x509-svid" in evidence && evidence == ["x509-svid"] && key.path[0] == workload.path[1]',
    '[1, 2].exists(x, x == request.jwt.seq) && (request.jwt.seq > 1 ? request.jwt.a : request.jwt.b)',
    '{"a": 1}["a"] == 1 && request.jwt.iss + "/" + request.jwt.sub == "a/b" && request.jwt.aud + ["b"] == ["a", "b"]',
  ])('accepts the policy condition %s, which some request could satisfy', (text) => {
    expect(refusal(text)).toBe('accepted');
  });

  it.each([
    ['monotonic', 'request.jwt.seq'],
    ['monotonic', 'request.jwt.iat'],
    ['unique', 'request.dsse.subject'],
    ['unique', 'request.jwt.order.id'],
    ['unique', 'request.jwt.sub + "/" + string(request.jwt.seq)'],
  ] as const)('accepts a `%s` guard whose value is the expression %s', (kind, text) => {
    expect(refusal(text, kind)).toBe('accepted');
  });
});

it("reports a comparison with a value that the rule's operations never produce", () => {
  const warnings = (text: string, operations: readonly Operation[]): readonly string[] => {
    const result = compiled(text, 'condition', operations);
    return result.ok ? result.warnings.map(({ message }) => message) : [result.message];
  };
  expect(warnings('request.content == "digest"', ['sign-jwt'])).toEqual([
    expect.stringContaining('`request.content` is never "digest" for the operations of the rule'),
  ]);
  expect(warnings('request.algorithm in ["ES256", "A256GCM"]', ['sign'])).toEqual([
    expect.stringContaining('`request.algorithm` is never "A256GCM" for the operations of the rule'),
  ]);
  expect(warnings('"decrypt" == request.operation', ['encrypt'])).toHaveLength(1);
  expect(warnings('request.content == "digest" && request.operation == "sign"', ['sign', 'verify'])).toEqual(
    [],
  );
});
