// Polls /stats and draws it. Names and reasons come from the application, so they are only ever set as text.

const REFRESH_MS = 1000
const REQUEST_TIMEOUT_MS = 4000
const MAX_CHART_POINTS = 300
const WORST_PARTITIONS = 20
const LISTED_TOPICS = 5
const LISTED_WARNINGS = 5

const HEADLINES = {
  waiting: 'Records are waiting',
  stuck: 'A record is stuck',
  paused: 'Partitions are paused',
  fetching: 'Records are fetched too slowly',
  cpu: 'The process is out of CPU',
  event_loop: 'Handlers block the event loop',
  outputs: 'Records wait for an output topic',
  rate_limit: 'The rate limit is reached',
  concurrency: 'Every slot is busy',
  retries: 'Retries hold up records',
  ordering: 'Records wait for earlier ones',
  application: 'The poll loop is too slow',
  unknown: 'Records are late',
}

// A proxy may serve the page under a prefix, with or without a final slash.
const base = location.origin + location.pathname.replace(/\/?$/, '/')
const numbers = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })

/** @param {number | null} value */
function formatNumber(value) {
  return value === null ? '–' : numbers.format(value)
}

/** @param {number} seconds */
function formatDuration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  return `${Math.round(seconds / 3600)} h`
}

/** @param {number | null} perSecond */
function formatRate(perSecond) {
  return perSecond > 0 && perSecond < 10 ? perSecond.toFixed(1) : formatNumber(perSecond)
}

/** @param {number | null} seconds */
function formatCallTime(seconds) {
  if (seconds === null) return '–'
  if (seconds < 0.001) return `${formatRate(seconds * 1e6)} µs`
  return seconds < 1 ? `${formatRate(seconds * 1e3)} ms` : `${formatRate(seconds)} s`
}

/**
 * Leaves unchanged text alone, so that the reader can select it.
 * @param {Element} element
 * @param {string} text
 */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text
}

/** @param {string} id */
function fromTemplate(id) {
  return document.getElementById(id).content.firstElementChild.cloneNode(true)
}

/** A figure's current value, and its history since the page opened. */
class Chart {
  points = []
  /** The least time between two stored points. It grows, which bounds the points of a page that stays open. */
  spacing = 0
  peak = 0

  /** @param {Element} figure */
  constructor(figure) {
    this.figure = figure
  }

  /**
   * @param {number} time
   * @param {number | null} value
   */
  add(time, value) {
    setText(this.figure.querySelector('b'), formatNumber(value))
    if (value === null) return
    this.peak = Math.max(this.peak, value)
    const last = this.points.at(-1)
    if (!last || time - last.time >= this.spacing) this.points.push({ time, value })
    if (this.points.length > MAX_CHART_POINTS) {
      this.points = this.points.filter((_, index) => index % 2 === 0)
      this.spacing = (time - this.points[0].time) / this.points.length
    }
    this.draw([...this.points, { time, value }])
  }

  /** @param {{ time: number, value: number }[]} points */
  draw(points) {
    const start = points[0].time
    const span = points.at(-1).time - start
    if (span === 0) return
    const coordinates = points.map(({ time, value }) => {
      const x = (100 * (time - start)) / span
      const y = 100 - (100 * value) / (this.peak || 1)
      return `${x},${y}`
    })
    const line = coordinates.join(' ')
    this.figure.querySelector('polyline').setAttribute('points', line)
    this.figure.querySelector('polygon').setAttribute('points', `0,100 ${line} 100,100`)
    setText(this.figure.querySelector('small'), `last ${formatDuration(span)}, peak ${formatNumber(this.peak)}`)
  }
}

/** @typedef {{ name: string, lag: number | null, committed_lag: number | null }} Partition */
/** @typedef {{ place: string, share: number }} Place */
/** @typedef {{ live: boolean, ready: boolean, reason: string | null }} Health */
/**
 * @typedef {{
 *   trend: string | null, catch_up_seconds: number | null, arrivals_per_second: number | null,
 *   call_seconds: number | null, slots: number | null, places: Place[]
 * }} Throughput
 */
/**
 * @typedef {{
 *   group: string | null, topics: string[], health: Health, processed: number, waiting: number, warnings: string[],
 *   retired: boolean, throughput: Throughput | null, statistics: any
 * }} Report
 */

/** A consumer's partitions, worst first. */
class PartitionTable {
  partitions = []
  showsAll = false

  /** @param {Element} section */
  constructor(section) {
    this.body = section.querySelector('tbody')
    this.button = section.querySelector('button')
    this.button.addEventListener('click', () => {
      this.showsAll = !this.showsAll
      this.draw()
    })
  }

  /** @param {Partition[]} partitions */
  update(partitions) {
    const byName = new Intl.Collator('en', { numeric: true }).compare
    // An unknown lag comes first, because its leader may be down.
    const lag = (partition) => partition.lag ?? Number.MAX_VALUE
    this.partitions = partitions.toSorted(
      (a, b) => lag(b) - lag(a) || b.committed_lag - a.committed_lag || byName(a.name, b.name),
    )
    this.draw()
  }

  draw() {
    const shown = this.showsAll ? this.partitions : this.partitions.slice(0, WORST_PARTITIONS)
    while (this.body.rows.length > shown.length) this.body.deleteRow(-1)
    const rows = [...this.body.rows]
    const worst = shown.find(({ lag }) => lag !== null)?.lag || 1
    for (const [index, partition] of shown.entries()) {
      const row = rows[index] ?? this.body.appendChild(fromTemplate('partition'))
      const [name, bar, lag, committedLag] = row.cells
      setText(name, partition.name)
      bar.firstElementChild.style.width = `${(100 * partition.lag) / worst}%`
      setText(lag, formatNumber(partition.lag))
      setText(committedLag, formatNumber(partition.committed_lag))
    }
    const count = this.partitions.length
    this.button.hidden = count <= WORST_PARTITIONS
    setText(this.button, this.showsAll ? `Show the worst ${WORST_PARTITIONS}` : `Show all ${formatNumber(count)}`)
  }
}

/** @param {Report} report */
function verdict({ health, warnings, statistics }) {
  if (!health.live) return 'Not live'
  if (!health.ready) return 'Not ready'
  if (statistics?.bottleneck) return 'Ready, but behind'
  return warnings.length > 0 ? 'Ready, with warnings' : 'Ready'
}

/** @param {Partition[]} partitions */
function totalLag(partitions) {
  const known = partitions.filter(({ lag }) => lag !== null)
  return known.length === 0 ? null : known.reduce((sum, { lag }) => sum + lag, 0)
}

/** @param {Report} report */
function describeTrend({ health, waiting, throughput }) {
  // The lag may be out of date while the consumer is not ready, and the reason says more.
  if (!health.ready || !throughput?.trend) return ''
  if (throughput.trend === 'keeping_up' && waiting > 0) return ''
  const trend = throughput.trend.replaceAll('_', ' ')
  const seconds = throughput.catch_up_seconds
  return seconds === null ? trend : `${trend}, about ${formatDuration(seconds)} to go`
}

/** @param {string[]} warnings */
function describeWarnings(warnings) {
  const lines = warnings.slice(0, LISTED_WARNINGS).map((warning) => `Warning: ${warning}`)
  if (warnings.length > LISTED_WARNINGS) lines.push(`/stats has ${warnings.length - LISTED_WARNINGS} more.`)
  return lines.join('\n')
}

/** The section of one consumer. */
class ConsumerView {
  section = fromTemplate('consumer')
  rate = new Chart(this.section.querySelector('.rate'))
  lag = new Chart(this.section.querySelector('.lag'))
  table = new PartitionTable(this.section)
  /** @type {{ time: number, records: number } | undefined} */
  previous

  /**
   * @param {string} selector
   * @param {string} text
   */
  show(selector, text) {
    setText(this.section.querySelector(selector), text)
  }

  /** @param {Report} report */
  update(report) {
    // A dropped consumer has no statistics.
    const entries = Object.entries(report.statistics?.partitions ?? {})
    const partitions = entries.map(([name, partition]) => ({ name, ...partition }))
    this.showHeading(report, partitions.length)
    this.showProblems(report)
    this.showCharts(report, totalLag(partitions))
    this.showCounts(report)
    this.table.update(partitions)
  }

  /**
   * @param {Report} report
   * @param {number} partitions
   */
  showHeading(report, partitions) {
    const { group, topics, statistics } = report
    const state = statistics?.state ?? 'closed'
    const subscription = topics.length > LISTED_TOPICS ? `${topics.length} topics` : topics.join(', ')
    const assignment = partitions === 1 ? '1 partition' : `${formatNumber(partitions)} partitions`
    this.show('h1', group ?? 'No group')
    this.show('.summary', [state, subscription, assignment].filter(Boolean).join(' · '))
    this.show('.verdict', verdict(report))
    this.section.dataset.verdict = verdict(report)
  }

  /** @param {Report} report */
  showProblems({ health, warnings, throughput, statistics }) {
    this.show('.reason', health.reason ?? '')
    this.section.querySelector('.reason').hidden = health.ready

    const bottleneck = statistics?.bottleneck ?? ''
    this.show('.bottleneck span', HEADLINES[bottleneck] ?? '')
    this.show('.bottleneck code', bottleneck)
    this.show('.bottleneck p', statistics?.bottleneck_detail ?? '')
    this.section.querySelector('.bottleneck').hidden = bottleneck === ''
    this.showPlaces(throughput?.places ?? [])

    this.show('.warnings', describeWarnings(warnings))
    this.section.querySelector('.warnings').hidden = warnings.length === 0
  }

  /** @param {Place[]} places */
  showPlaces(places) {
    const list = this.section.querySelector('.places')
    while (list.children.length > places.length) list.lastElementChild.remove()
    for (const [index, { place, share }] of places.entries()) {
      const item = list.children[index] ?? list.appendChild(fromTemplate('place'))
      setText(item.querySelector('b'), `${Math.max(1, Math.round(100 * share))} %`)
      setText(item.querySelector('samp'), place)
    }
    list.hidden = places.length === 0
  }

  /**
   * @param {Report} report
   * @param {number | null} lag
   */
  showCharts(report, lag) {
    const time = performance.now() / 1000
    const records = report.processed
    // The counter of a restarted service begins again.
    const previous = records < this.previous?.records ? undefined : this.previous
    this.previous = { time, records }
    this.rate.add(time, previous ? (records - previous.records) / (time - previous.time) : null)
    this.lag.add(time, lag)
    this.show('.trend', lag === null ? '' : describeTrend(report))
  }

  /** @param {Report} report */
  showCounts({ waiting, throughput, statistics }) {
    const waited = statistics?.handler_backoff_seconds
    const deadLetters = statistics?.dead_letters ?? null
    const running = formatNumber(statistics?.handlers_in_flight ?? null)
    this.show('.arriving b', formatRate(throughput?.arrivals_per_second ?? null))
    this.show('.call b', formatCallTime(throughput?.call_seconds ?? null))
    this.show('.running b', throughput?.slots ? `${running} of ${formatNumber(throughput.slots)}` : running)
    this.show('.waiting b', formatNumber(waiting))
    this.show('.waiting small', waited ? `the oldest for ${formatDuration(waited)}` : 'for a dependency or the budget')
    this.show('.dead b', formatNumber(deadLetters))
    this.section.querySelector('.waiting').classList.toggle('attention', waiting > 0)
    this.section.querySelector('.dead').classList.toggle('attention', deadLetters > 0)
  }
}

const unreachable = document.getElementById('unreachable')
let views = []
let answeredAt = new Date()

/** @param {Report[]} reports */
function showReports(reports) {
  if (views.length !== reports.length) {
    views = reports.map(() => new ConsumerView())
    document.querySelector('main').replaceChildren(...views.map((view) => view.section))
  }
  for (const [index, report] of reports.entries()) views[index].update(report)
  // Like the probes, the title ignores a finished job beside an open consumer.
  const counted = reports.filter(({ retired }) => !retired)
  const troubled = counted.filter((report) => verdict(report) !== 'Ready')
  const worst = troubled.find(({ health }) => !health.ready) ?? troubled[0] ?? counted[0] ?? reports[0]
  document.title = `${verdict(worst)} · ${worst.group ?? 'consumer'}`
  answeredAt = new Date()
}

function showUnreachable() {
  const time = answeredAt.toLocaleTimeString()
  setText(unreachable, `The service has not answered since ${time}, so these figures are out of date. Still trying.`)
  document.title = 'Not answering'
}

/** @returns {Promise<Report[] | undefined>} */
async function fetchReports() {
  try {
    const response = await fetch(`${base}stats`, { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) })
    const body = await response.json()
    return body.consumers
  } catch {
    return undefined
  }
}

async function refresh() {
  const reports = await fetchReports()
  setTimeout(refresh, REFRESH_MS)
  unreachable.hidden = reports !== undefined
  if (reports) showReports(reports)
  else showUnreachable()
}

for (const link of document.querySelectorAll('footer a')) link.href = base + link.textContent
await refresh()
