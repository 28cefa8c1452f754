/** The stylesheet of the console and of HTML reports. It uses system fonts and loads nothing. */

/** Biome formats templates with this tag as CSS. */
const css = String.raw;

export const STYLESHEET = css`
  :root {
    color-scheme: light dark;
    --mono: ui-monospace, "SF Mono", Menlo, Consolas, "Liberation Mono", monospace;
    --page: light-dark(#f4f6f9, #0d121b);
    --card: light-dark(#fff, #161d2a);
    --line: light-dark(#dfe4ec, #2a3446);
    --text: light-dark(#162033, #e6ebf4);
    --muted: light-dark(#566277, #9ba8bd);
    --link: light-dark(#1f55c4, #8fb4ff);
    --bar: light-dark(#4574d9, #5b8aee);
    --good: light-dark(#13703f, #62d196);
    --warning: light-dark(#8f5600, #f2b84b);
    --bad: light-dark(#bf2a35, #ff8389);
    --pin: light-dark(#d98a00, #f2b84b);
  }
  .good {
    --tone: var(--good);
  }
  .warning {
    --tone: var(--warning);
  }
  .bad {
    --tone: var(--bad);
  }
  .series0 {
    --tone: var(--bar);
  }
  .series1 {
    --tone: var(--muted);
  }
  .pin {
    --tone: var(--pin);
  }
  * {
    box-sizing: border-box;
    margin: 0;
    min-width: 0;
  }
  body {
    background: var(--page);
    color: var(--text);
    overflow-wrap: anywhere;
    font:
      14px / 1.5 Inter,
      system-ui,
      "Segoe UI",
      Roboto,
      "Liberation Sans",
      sans-serif;
  }
  a {
    color: var(--link);
    text-decoration: none;
  }
  a:hover,
  p a {
    text-decoration: underline;
  }
  :focus-visible {
    outline: 2px solid var(--link);
    outline-offset: 2px;
  }
  code,
  pre,
  .leaf {
    font: 12.5px / 1.55 var(--mono);
  }
  pre {
    white-space: pre-wrap;
  }
  .leaf,
  pre span {
    white-space: nowrap;
  }
  header {
    background: #111b2e;
    color: #fff;
    --link: #a9c5ff;
  }
  header > div,
  main {
    max-width: 1240px;
    margin: auto;
    padding: 0 24px;
  }
  header > div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 28px;
  }
  .brand {
    display: flex;
    align-items: center;
    gap: 9px;
    height: 52px;
    font-size: 16px;
    font-weight: 700;
  }
  .brand rect {
    fill: #4574d9;
  }
  .brand path {
    fill: none;
    stroke: #fff;
    stroke-width: 2.4;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
  header nav {
    display: flex;
    flex-wrap: wrap;
  }
  header nav a {
    padding: 15px 12px 13px;
    color: #b9c4d8;
    border-bottom: 3px solid transparent;
    outline-offset: -4px;
  }
  header nav a:hover,
  header nav [aria-current] {
    color: #fff;
    text-decoration: none;
  }
  header nav [aria-current] {
    border-color: #6f9bf5;
  }
  header small {
    margin-left: auto;
    color: #b9c4d8;
  }
  .skip:not(:focus) {
    position: absolute;
    top: -99px;
  }
  main {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 16px;
    padding-block: 24px 48px;
  }
  main > * {
    grid-column: 1 / -1;
  }
  main > .half {
    grid-column: auto;
  }
  .heading {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    align-items: end;
    gap: 12px 24px;
  }
  .heading > div {
    flex: 1 1 400px;
  }
  h1 {
    font-size: 24px;
    line-height: 1.25;
    letter-spacing: -0.015em;
  }
  h2 {
    font-size: 15px;
  }
  .heading p {
    color: var(--muted);
    margin-top: 2px;
  }
  .card,
  .stats > div,
  .period {
    background: var(--card);
    border: 1px solid var(--line);
    border-radius: 10px;
  }
  .card {
    padding: 18px 20px;
  }
  section > * + * {
    margin-top: 12px;
  }
  ul {
    padding-left: 20px;
  }
  li + li {
    margin-top: 4px;
  }
  .period {
    display: flex;
    padding: 3px;
    position: relative;
    white-space: nowrap;
  }
  .period > a,
  .period summary {
    display: block;
    padding: 4px 11px;
    border-radius: 7px;
    color: var(--muted);
  }
  .period > [aria-current],
  .period summary[aria-current] {
    background: var(--text);
    color: var(--card);
  }
  .period form {
    position: absolute;
    right: 0;
    top: 42px;
    z-index: 1;
    width: 280px;
    padding: 16px;
    background: var(--card);
    border: 1px solid var(--line);
    border-radius: 10px;
    box-shadow: 0 8px 24px #0003;
  }
  .contents {
    display: flex;
    flex-wrap: wrap;
    gap: 6px 8px;
  }
  .contents a {
    padding: 4px 11px;
    background: var(--card);
    border: 1px solid var(--line);
    border-radius: 15px;
  }
  section {
    scroll-margin-top: 12px;
  }
  .stats {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(150px, 1fr));
    gap: 16px;
  }
  .stats > div {
    padding: 14px 18px;
  }
  dt,
  .stats dd,
  .empty,
  figcaption,
  th,
  label span {
    color: var(--muted);
  }
  .stats dd {
    font-size: 12.5px;
  }
  .stats .value {
    font-size: 28px;
    line-height: 1.3;
    font-weight: 650;
    letter-spacing: -0.02em;
    color: var(--tone, var(--text));
  }
  .stats .long {
    font-size: 18px;
    line-height: 2;
  }
  .value a {
    color: inherit;
  }
  .value a:not(:hover),
  .bars b a:not(:hover) {
    text-decoration: underline dotted var(--muted) 1px;
    text-underline-offset: 0.18em;
  }
  .fields {
    display: grid;
    grid-template-columns: fit-content(35%) 1fr;
    gap: 7px 24px;
  }
  .fields + .fields {
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
  dt {
    overflow-wrap: break-word;
  }
  .notice,
  .badge {
    background: color-mix(in srgb, var(--tone) 10%, var(--card));
  }
  .notice {
    padding: 11px 16px;
    border-radius: 8px;
    border: 1px solid color-mix(in srgb, var(--tone) 45%, var(--card));
  }
  .badge {
    display: inline-block;
    padding: 1px 9px;
    border-radius: 11px;
    color: var(--tone);
    font-size: 12.5px;
    font-weight: 600;
  }
  .table {
    overflow-x: auto;
  }
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th {
    font-size: 12.5px;
    font-weight: 600;
    overflow-wrap: normal;
  }
  th,
  td {
    padding: 8px 16px 8px 0;
    text-align: left;
    vertical-align: baseline;
  }
  td {
    border-top: 1px solid var(--line);
  }
  th {
    padding-top: 0;
  }
  tr > :last-child {
    padding-right: 2px;
  }
  .number {
    text-align: right;
  }
  td.number,
  td.short {
    white-space: nowrap;
  }
  .bars {
    list-style: none;
    padding: 0;
  }
  .bars li {
    display: grid;
    grid-template-columns: 1fr auto;
    gap: 3px 16px;
  }
  .bars li + li {
    margin-top: 10px;
  }
  .bars svg {
    grid-column: 1 / -1;
    width: 100%;
    border-radius: 3px;
    background: var(--page);
  }
  .bars a {
    color: inherit;
  }
  figcaption {
    display: flex;
    flex-wrap: wrap;
    gap: 2px 16px;
    margin-bottom: 8px;
    font-size: 12.5px;
  }
  .unit {
    margin-left: auto;
  }
  figcaption i {
    display: inline-block;
    width: 10px;
    height: 10px;
    margin-right: 6px;
    border-radius: 2px;
    background: var(--tone);
  }
  figcaption .pin {
    border-radius: 50%;
  }
  .chart {
    display: block;
    width: calc(100% - 48px);
    margin-left: 40px;
    overflow: visible;
  }
  main rect {
    fill: var(--tone);
  }
  .axes line {
    stroke: var(--line);
  }
  .axes text {
    fill: var(--muted);
    font-size: 11.5px;
  }
  .chart .column {
    fill: transparent;
  }
  .chart a:is(:hover, :focus) .column {
    fill: var(--line);
  }
  .marker line {
    stroke: var(--pin);
    stroke-dasharray: 3 3;
    pointer-events: none;
  }
  .marker circle {
    fill: var(--pin);
    stroke: var(--card);
    stroke-width: 2;
  }
  .command > div,
  details pre {
    margin-top: 5px;
    padding: 8px 12px;
    background: var(--page);
    border: 1px solid var(--line);
    border-radius: 8px;
  }
  .command > div {
    display: flex;
    justify-content: space-between;
    align-items: center;
    gap: 12px;
  }
  summary {
    cursor: pointer;
    color: var(--link);
  }
  form {
    display: flex;
    flex-wrap: wrap;
    align-items: end;
    gap: 12px;
  }
  label {
    display: grid;
    gap: 3px;
    flex: 1 1 240px;
  }
  .invalid {
    display: grid;
    gap: 6px;
    flex-basis: 100%;
  }
  .invalid a {
    display: inline-block;
  }
  .invalid [aria-invalid] {
    border-color: var(--bad);
  }
  label span {
    font-size: 12.5px;
  }
  input,
  select,
  button,
  ::file-selector-button {
    font: inherit;
    color: inherit;
    background: var(--card);
    padding: 6px 10px;
    border: 1px solid light-dark(#8994a7, #66738a);
    border-radius: 7px;
  }
  select,
  input[type="text"],
  form button {
    height: 36px;
  }
  button {
    flex: none;
    cursor: pointer;
  }
  .command button {
    padding: 2px 10px;
    font-size: 12.5px;
  }
  form button {
    padding-inline: 18px;
    background: var(--link);
    border-color: var(--link);
    color: var(--card);
    font-weight: 600;
  }
  label.file {
    padding: 20px;
    border: 1.5px dashed var(--muted);
    border-radius: 10px;
  }
  .file input {
    border: 0;
    padding: 0;
    width: 100%;
  }
  .dragging label.file {
    background: var(--page);
    border-color: var(--link);
  }
  @media screen and (max-width: 860px) {
    main > .half {
      grid-column: 1 / -1;
    }
  }
  @media screen and (max-width: 640px) {
    header > div,
    main {
      padding-inline: 12px;
    }
    header > div {
      gap: 0;
      justify-content: space-between;
    }
    header nav a {
      padding-inline: 5px;
      font-size: 13px;
    }
    header small,
    .minor {
      display: none;
    }
    main,
    .stats {
      gap: 10px;
    }
    .card {
      padding: 14px;
    }
    h1 {
      font-size: 20px;
    }
    .unit {
      margin-left: 0;
    }
    .period > a,
    .period summary {
      padding-inline: 9px;
    }
    .stats {
      grid-template-columns: 1fr 1fr;
    }
    .stats > div {
      padding: 10px 14px;
    }
    .stats > :last-child:nth-child(odd) {
      grid-column: 1 / -1;
    }
    td.short {
      white-space: normal;
      overflow-wrap: break-word;
    }
    .fields {
      grid-template-columns: 1fr;
      gap: 0;
    }
    .fields dd {
      margin-bottom: 8px;
    }
    .wide thead {
      display: none;
    }
    .wide tr {
      display: block;
      padding: 8px 0;
      border-top: 1px solid var(--line);
    }
    .wide td {
      display: grid;
      grid-template-columns: 88px 1fr;
      gap: 8px;
      padding: 2px 0;
      border: 0;
      text-align: left;
    }
    .wide td::before {
      content: attr(data-label);
      color: var(--muted);
    }
    .wide td:has(> :empty) {
      display: none;
    }
  }
  @media print {
    @page {
      margin: 14mm;
    }
    :root {
      color-scheme: light;
      print-color-adjust: exact;
    }
    body {
      background: none;
      font-size: 11.5px;
    }
    header {
      background: none;
      color: inherit;
    }
    header > div,
    main {
      padding: 0;
    }
    nav,
    header small,
    form,
    button {
      display: none !important;
    }
    main {
      display: block;
    }
    main > * {
      margin-bottom: 14px;
    }
    .card {
      border-width: 1px 0 0;
      border-radius: 0;
      padding: 10px 0 0;
    }
    .stats {
      grid-template-columns: repeat(auto-fit, minmax(100px, 1fr));
      gap: 8px;
    }
    .stats > div {
      padding: 8px 10px;
    }
    .stats .value {
      font-size: 18px;
    }
    code,
    pre,
    .leaf,
    th,
    .badge,
    .stats dd:not(.value) {
      font-size: 10px;
    }
    .table {
      overflow: visible;
    }
    td.short {
      white-space: normal;
      overflow-wrap: normal;
    }
    tr,
    figure,
    li,
    .command,
    .stats {
      break-inside: avoid;
    }
    h2 {
      break-after: avoid;
    }
  }
`;
