import { describe, expect, it } from 'vitest';
import { parseList } from './list.ts';

const RUNS = { isColumn: (key) => key === 'runid' };
const values = (text, flags = {}) => parseList(text, 'runs', RUNS, flags).map(({ value }) => value);

function refusal(text, flags = {}) {
  try {
    return `accepted: ${values(text, flags)}`;
  } catch (error) {
    return `${error.exitCode}: ${error.message}; ${error.advice}`;
  }
}

describe('list formats', () => {
  it.each([
    '4711\n4712\n',
    '# runs, "all\n 4711 # nightly, rerun\n\n4712\t#manual',
    '"4711"\n"4712" # second\n',
    "'4711',\n'4712',\n",
    '“4711”\n="4712"\n',
    '- 4711\n- "4712"\n',
    '4711, 4712\n',
    '4711;4712;',
    '4711 4712',
    '4711\t4712',
    '"4711" "4712"',
    '"4711","4712"',
    '// exported\n[4711, "4712"]',
    '[4711]\n[4712]\n',
    '{"id":4711}\n{"id":4712}\n',
    '{\n  "id": 4711\n}\n{\n  "id": 4712\n}\n',
    '[{"runId":4711,"title":"a ] \\" {"},{"title":"b","runId":4712}]',
    '{"total_count":2,"runs":[{"id":4711},{"id":4712}]}',
    '{"run_id":[4711,4712],"failed":[1]}',
    '"4711","4712" # first, second',
    'title, run_id\n"two\n# lines", 4711\n5" disk, 4712\n',
    'run_id\n4711\n4712\n',
    'title,run_id\n"fix: a, ""b""\nand c",4711\nit\'s # 2,4712\n',
    '#TYPE System.Object\n"Run ID","Title"\n"4711","a"\n"4712","C:\\"\n',
    'sep=;\nRuns of May, all;\n;\ntitle;run_id\na, b;4711\n;4712\n',
    'title\trun_id\n\t4711\nb c\t4712\n',
    'title\trun_id\nRevert "x" #12\t4711\n"Quoted" title\t4712\n',
    "title,run_id\nUse 'foo' #3,4711\nb,4712,\n",
    'run_id,title\n4711,fix a, b\n4712,c\n',
  ])('extracts the run IDs from the list %j', (text) => expect(values(text)).toEqual(['4711', '4712']));

  it.each([
    ['id,attempt\n4711,1\n4712,2\n', { column: 'ID' }],
    ['ok\t4711\nok\t4712\n', { column: '2' }],
    ['id\n4711\n4712\n', { column: 'id' }],
    ['[{"id":4711,"n":1},{"id":4712,"n":2}]', { column: 'id' }],
    ['4711\n4712', { listFormat: 'lines' }],
  ])('extracts the run IDs from the list %j with the options %j', (text, flags) =>
    expect(values(text, flags)).toEqual(['4711', '4712']),
  );
});

it.each(['Release build', 'Fix #12', 'CN=a,O=b', 'repo:org/app:ref:refs/heads/main', "it's"])(
  'reads the line %j as a single value, not as several columns',
  (value) => expect(values(`${value}\n`)).toEqual([value]),
);

it('unescapes the strings that jq prints', () => {
  expect(values(String.raw`"CORP\\ann"`)).toEqual([String.raw`CORP\ann`]);
  expect(values(String.raw`"a \"b\"c"`)).toEqual(['a "b"c']);
});

it.each([
  'id,attempt\n4711,1\n',
  '4711,1\n4712,2\n',
  '4711,success\n',
  '4711\n4712 nightly\n',
  'Build, test\n',
  '11,000,004,711\n',
])(
  'rejects the list %j, which has several fields on a line, and suggests --column or --list-format',
  (text) => {
    expect(refusal(text)).toMatch(/^2: runs:\d has several fields.*ambiguous.*--column.*--list-format/);
    expect(values(text, { listFormat: 'lines' })).toEqual(text.trim().split('\n'));
    expect(values(text, { listFormat: 'values' })).toEqual(text.trim().split(/[,\s]+/));
  },
);

it.each([
  ['[{"id":1,"attempt":2}]', {}, /item 1 has the fields `id`, `attempt`.*--column/],
  ['{"id":1}\n{"attempt":2}', {}, /item 2 .*--column/],
  ['id,attempt\n1,2', { column: 'run' }, /no single one is `run`/],
  ['run_id,title\n1,a\n,b', {}, /runs:3 has no value in column 1/],
  ['title,run_id\nFix "a, b" now,4711', {}, /runs:2 has more fields than the header/],
  ['title,run_id\n"a,4711\n"b",4712', {}, /runs:2 has an unbalanced quotation mark/],
  ['4711\n"4712\n', {}, /runs:2 has an unbalanced quotation mark/],
  ['```\n4711\n```\n', {}, /Markdown code fence/],
  ['[“4711”]', {}, /curly quote/],
  ['1.1E+10\n', {}, /spreadsheet has rounded/],
  ['{"id":1}\n{"id":', {}, /cut off/],
])(
  'rejects the malformed or ambiguous list %j with a usage error that names the cause',
  (text, flags, cause) => {
    expect(refusal(text, flags)).toMatch(/^2: /);
    expect(refusal(text, flags)).toMatch(cause);
  },
);
