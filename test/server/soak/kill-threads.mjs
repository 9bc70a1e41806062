/** The soak test preloads this module into its servers. Each SIGURG then ends the oldest data thread. */
const serving = new Set();

process.on('worker', (worker) => {
  const onMessage = (reports) => {
    if (!Array.isArray(reports) || !reports.some((report) => report?.kind === 'listening')) return;
    worker.off('message', onMessage);
    serving.add(worker);
  };
  worker.on('message', onMessage);
});

process.on('SIGURG', () => {
  const [oldest] = serving;
  serving.delete(oldest);
  void oldest?.terminate();
});
