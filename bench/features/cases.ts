/**
 * Lists each feature and interface that `--only features` times, beside the plain tool for the same job.
 *
 * Scripts run in bash, in an empty directory whose `.lastmile` is a running development instance. `$N` is the size.
 * `TypeScript`, `Go`, `Java`, `Python` and `protocol` run the programs in services/, which do their job once, and then
 * report the CPU time of its repeats.
 */

export interface Case {
  readonly feature: string;
  readonly through: string;
  /** Runs before each round, and is not timed. */
  readonly before?: string;
  readonly lastmile: string;
  readonly plain: string;
  /** Runs after both, and is not timed. It fails the benchmark if a result is wrong. */
  readonly check?: string;
  /** Set if no start is subtracted: the programs report their own times, or the target includes both starts. */
  readonly isWhole?: true;
  /** Otherwise the broker's time during the plain job is idle or deferred work, and is not counted. */
  readonly plainCallsBroker?: true;
}

/** Cases that share a broker and their inputs. */
export interface Section {
  readonly name: string;
  /** The cost at the first size stands for a program's start, and is subtracted from the costs at the other two. */
  readonly sizes: readonly [start: number, small: number, large: number];
  /** Runs once. */
  readonly setUp?: string;
  /** Runs once for each size. */
  readonly prepare?: string;
  readonly cases: readonly Case[];
}

export const LIBRARIES = ['TypeScript', 'Go', 'Java', 'Python'] as const;

/** The plain tool is the language's own cryptography, with a key in memory. */
function libraries(feature: string, plain: string, countAndBytes: string): Case[] {
  return LIBRARIES.map((through) => ({
    feature,
    through,
    lastmile: `${through} ${feature} ${countAndBytes}`,
    plain: `${through} plain-${plain} ${countAndBytes}`,
    isWhole: true,
  }));
}

function protocol(feature: string, service: string, countAndBytes: string): Case {
  const agent = `lastmile-agent exec --as payments --only ${service} --kms-key payments/data`;
  return {
    feature,
    through: service,
    lastmile: `${agent} -- protocol ${service}-${feature} ${countAndBytes}`,
    plain: `TypeScript plain-${feature} ${countAndBytes}`,
    isWhole: true,
  };
}

function command(feature: string, lastmile: string, plain: string, more: Partial<Case> = {}): Case {
  return { feature, through: 'CLI', lastmile, plain, ...more };
}

const AS = '--as payments';
const DIGEST = 'openssl dgst -sha256 data';
/** A file can have been signed with any of these. */
const THREE_DIGESTS = 'for bits in 256 384 512; do openssl dgst -sha$bits data; done';
const CIPHER = `openssl enc -aes-256-ctr -K ${'1'.repeat(64)} -iv ${'2'.repeat(32)}`;
const OPENPGP = `lastmile-agent openpgp sign ${AS} --public-key pgp.asc`;
const GPG = 'gpg --homedir gpg --batch --yes --quiet --digest-algo SHA256';
const OPENPGP_KEYS = `
  lastmile-agent openpgp certificate ${AS} --key payments/jwt --user-id bench >pgp.asc
  mkdir -m 700 gpg
  ${GPG} --passphrase '' --quick-generate-key bench nistp256`;
const PARSE_POLICY = `node -e 'require("yaml").parse(fs.readFileSync("policy.yaml", "utf8"))'`;
const PARSE_ENTRIES = `node -e 'fs.readFileSync("entries.jsonl", "utf8").trim().split("\\n").map((line) => JSON.parse(line))'`;
const HASH_LOG = 'find .lastmile/audit/ -type f -exec cat {} + | openssl dgst -sha256';
const TEN_OVERVIEWS = `
  coproc lastmile console --as operator
  trap 'kill $COPROC_PID; wait' EXIT
  read -r _ _ _ address <&"$COPROC"
  address=$(curl -sSfL --noproxy '*' -c cookies -o /dev/null -w '%{url_effective}' "$address")
  for _ in $(seq 9); do curl -sSf --noproxy '*' -b cookies "$address"; done`;
const WARM_BROKER = 'TypeScript sign-at-once 3000 64';
const SMALL_FILES = 'rm -rf files; mkdir files; for n in $(seq $N); do echo "$N $n" >files/$n; done';

export const SECTIONS: readonly Section[] = [
  {
    name: 'MB in a file',
    sizes: [2, 50, 500],
    setUp: OPENPGP_KEYS,
    prepare: 'head -c "$N"MB /dev/urandom >data',
    cases: [
      command('sign', `lastmile sign payments/jwt data ${AS} --out data.sig`, DIGEST),
      command('verify', `lastmile verify payments/jwt data ${AS} --signature data.sig`, DIGEST),
      command('sign-files', `lastmile sign-files payments/jwt data ${AS}`, DIGEST),
      command(
        'audit find',
        'lastmile audit find --file data --key payments/jwt --as auditor',
        THREE_DIGESTS,
        {
          before: `lastmile sign payments/jwt data ${AS}`,
        },
      ),
      command(
        'encrypt',
        `lastmile encrypt payments/data data ${AS} --out data.lm`,
        `${CIPHER} -in data -out data.enc`,
        {
          before: 'rm -f data.lm data.enc',
        },
      ),
      command(
        'decrypt',
        `lastmile decrypt payments/data data.lm ${AS} --out opened`,
        `${CIPHER} -d -in data.enc -out plain`,
        {
          check: 'cmp data opened; rm opened plain',
        },
      ),
      command(
        'encrypt a pipe',
        `cat data | lastmile encrypt payments/data ${AS} | cat`,
        `cat data | ${CIPHER} | cat`,
      ),
      {
        feature: 'sign',
        through: 'openpgp',
        lastmile: `${OPENPGP} data --output data.pgp`,
        plain: `${GPG} --detach-sign data`,
      },
    ],
  },
  {
    name: 'MB in memory',
    sizes: [1, 5, 50],
    setUp: OPENPGP_KEYS,
    prepare: 'head -c $((N * 740000)) /dev/urandom | base64 >text',
    cases: [
      ...libraries('seal', 'encrypt', '3 $((N * 1000000))'),
      {
        feature: 'clearsign',
        through: 'openpgp',
        lastmile: `${OPENPGP} --clearsign text --output text.pgp`,
        plain: `${GPG} --clearsign text`,
      },
    ],
  },
  {
    name: 'KiB in a message',
    sizes: [1, 100, 1000],
    setUp: WARM_BROKER,
    cases: [
      ...libraries('sign', 'sign', '200 $((N * 1024))'),
      protocol('sign', 'grpc', '200 $((N * 1024))'),
      protocol('sign', 'transit', '200 $((N * 1024))'),
    ],
  },
  {
    name: 'calls',
    sizes: [1, 100, 1000],
    setUp: `
      lastmile sign-certificate payments/ca --self --profile root --subject CN=ca ${AS} --out ca.pem
      openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout /dev/null -subj /CN=api -out api.csr
      leaf="  - { id: leaf, issuer: $(jq -Rs <ca.pem), subject: { CN: '*' }, validity: { max: 1d }, keyUsage: [digitalSignature], extKeyUsage: [clientAuth] }"
      sed -e 's/profiles: .root/&, leaf/' -e '/^certificateProfiles:/r /dev/stdin' .lastmile/policy.yaml <<<"$leaf" >policy.yaml
      lastmile policy apply policy.yaml --reason bench
      lastmile public-key payments/jwt ${AS} --format openssh --out hsm.pub
      ssh-keygen -q -t ecdsa -N '' -f local
      ${WARM_BROKER}`,
    prepare: SMALL_FILES,
    cases: [
      ...libraries('sign', 'sign', '$N 64'),
      protocol('sign', 'grpc', '$N 64'),
      protocol('sign', 'transit', '$N 64'),
      protocol('sign', 'pkcs11', '$N 64'),
      {
        feature: 'sign',
        through: 'ssh',
        before: 'rm -f files/*.sig',
        lastmile: `lastmile-agent exec ${AS} --only ssh --ssh-key payments/jwt -- ssh-keygen -Y sign -U -f hsm.pub -n file files/*`,
        plain: 'rm files/*.sig; ssh-keygen -Y sign -f local -n file files/*',
      },
      ...libraries('verify', 'verify', '$N 64'),
      ...libraries('sign-jwt', 'sign', '$N 64'),
      ...libraries('mac', 'mac', '$N 64'),
      ...libraries('encrypt', 'encrypt', '$N 64'),
      protocol('encrypt', 'transit', '$N 64'),
      protocol('encrypt', 'kubernetes', '$N 64'),
      ...libraries('seal', 'encrypt', '$N 64'),
      {
        feature: 'sign-certificate',
        through: 'TypeScript',
        lastmile: 'TypeScript sign-certificate $N 64',
        plain: 'TypeScript sign $N 64',
        isWhole: true,
        plainCallsBroker: true,
      },
    ],
  },
  {
    name: 'cached fields',
    sizes: [1, 10_000, 100_000],
    cases: libraries('seal-cached', 'encrypt', '$N 64'),
  },
  {
    name: 'files',
    sizes: [1, 200, 2000],
    setUp: `
      ssh-keygen -q -t ed25519 -N '' -f alice
      lastmile client add alice --group release --ssh-key alice.pub
      lastmile workload add job --key release/files --allow sign
      quorum='    quorum: { approvals: 1, of: release, within: 1h, covers: manifest }'
      sed '/id: workload.job/r /dev/stdin' .lastmile/policy.yaml <<<"$quorum" >policy.yaml
      lastmile policy apply policy.yaml --reason bench
      lastmile public-key release/files --as job >files.pem
      lastmile audit verifier-key >log.vkey
      lastmile policy trust policy.yaml --key release/files --public-key files.pem --verifier-key @log.vkey --out trust.yaml
      ${WARM_BROKER}`,
    prepare: `
      ${SMALL_FILES}
      rm -rf release; cp -r files release
      sign() { (cd release; lastmile sign-files release/files $(seq $N) --proof --as job --instance ../.lastmile); }
      sign || true
      id=$(lastmile approvals list --json --as alice | jq -r '.[0].id')
      lastmile approvals show "$id" --attachment - --as alice >list.sums
      lastmile approvals approve "$id" --attachment list.sums --ssh-key alice --yes --as alice
      sign
      rm -rf sealed; mkdir sealed; TypeScript write-sealed $N 64 >rows.jsonl
      lastmile keys rotate payments/data --overlap 0 --reason bench`,
    cases: [
      command(
        'sign-files',
        `lastmile sign-files payments/jwt files/* ${AS}`,
        'TypeScript sign-at-once $N 32',
        { plainCallsBroker: true, before: 'rm -f files/*.sig' },
      ),
      command(
        'verify --release',
        'lastmile verify release/files --release release --trust trust.yaml',
        'cd release; lastmile verify release/files 1 --trust ../trust.yaml; sha256sum *',
        { isWhole: true },
      ),
      command(
        're-encrypt',
        `lastmile re-encrypt store ${AS} >summary`,
        `lastmile re-encrypt --records --key payments/data ${AS} <rows.jsonl`,
        {
          before: 'rm -rf store; cp -r sealed store',
          check: 'grep "^$N re-encrypted" summary',
          plainCallsBroker: true,
        },
      ),
    ],
  },
  {
    name: 'rules',
    sizes: [3, 300, 3000],
    setUp: 'cp .lastmile/policy.yaml first.yaml',
    prepare: `
      rm -f .policy.yaml.base; cp first.yaml policy.yaml
      for n in $(seq $N); do
        printf '  - id: s%d\\n    workloads: [spiffe://example.org/workload/s%d]\\n    keys: [s%d/key]\\n    operations: [sign, verify]\\n' $n $n $n
      done >>policy.yaml
      lastmile policy apply policy.yaml --reason bench`,
    cases: [
      command('policy check', 'lastmile policy check policy.yaml', PARSE_POLICY),
      { feature: 'ten Overviews', through: 'console', lastmile: TEN_OVERVIEWS, plain: PARSE_POLICY },
      command('policy diff', 'lastmile policy diff first.yaml policy.yaml', PARSE_POLICY),
      command(
        'workload add',
        'lastmile workload add w$RANDOM$RANDOM --key payments/jwt --allow sign',
        PARSE_POLICY,
      ),
      command('audit access-review', 'lastmile audit access-review --as auditor', PARSE_POLICY),
      command('audit posture', 'lastmile audit posture --as auditor || [ $? != 2 ]', PARSE_POLICY),
    ],
  },
  {
    name: 'audit entries',
    sizes: [1, 2000, 20_000],
    setUp: 'lastmile audit verifier-key >log.vkey',
    prepare: `
      TypeScript sign-at-once $((N - $(cat signed || echo 0))) 32; echo $N >signed
      lastmile audit query --all --format jsonl --as auditor >entries.jsonl`,
    cases: [
      command('audit query', 'lastmile audit query --all --format jsonl --as auditor', PARSE_ENTRIES),
      command('audit verify', 'lastmile audit verify --verifier-key @log.vkey --as auditor', PARSE_ENTRIES),
      command(
        'audit bundle',
        'lastmile audit bundle --workload spiffe://example.org/ns/payments/sa/api --from 1d --out bundle --as auditor',
        PARSE_ENTRIES,
        { before: 'rm -f bundle' },
      ),
      command(
        'audit verify of a bundle',
        'lastmile audit verify bundle --verifier-key @log.vkey',
        PARSE_ENTRIES,
      ),
      command(
        'audit impact',
        'lastmile audit impact --key payments/jwt --since 1d --as auditor',
        PARSE_ENTRIES,
      ),
      command('audit report', 'lastmile audit report --as auditor', PARSE_ENTRIES),
      command(
        'backup create',
        'lastmile backup create backup',
        `cp -r .lastmile/{audit,state} copy; ${HASH_LOG}`,
        {
          before: 'rm -rf backup copy; mkdir copy',
        },
      ),
    ],
  },
];
