// Shows a moment of a drive in its overlay, after a click on a time, an encounter, the timeline or the chart.
(() => {
  const video = document.querySelector("video");
  if (!video) return;
  const INTO_FRAME_S = 0.002; // A rounded start of a frame may still belong to the preceding one.
  const MAX_LENGTH_ERROR_S = 0.1;
  const timeline = document.querySelector(".timeline");
  const [start, end] = JSON.parse(timeline.dataset.span);

  function show(seconds) {
    video.pause();
    video.currentTime = seconds + INTO_FRAME_S;
  }

  addEventListener("click", (event) => {
    const timed = event.target.closest("[data-time]");
    if (timed?.matches(".moment")) event.preventDefault(); // Without scripts, the link opens the video.
    if (timed) show(Number(timed.dataset.time));
  });
  timeline.addEventListener("click", (event) => {
    const { left, width } = timeline.getBoundingClientRect();
    show(start + ((end - start) * (event.clientX - left)) / width);
  });
  for (const { figure, plot } of charts) {
    plot.over.addEventListener("click", (event) => show(plot.posToVal(event.clientX - plot.over.getBoundingClientRect().left, "x")));
    figure.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && plot.cursor.idx !== null) show(plot.data[0][plot.cursor.idx]);
    });
  }
  video.addEventListener("timeupdate", () => {
    timeline.querySelector(".now").setAttribute("transform", `translate(${(100 * (video.currentTime - start)) / (end - start)})`);
  });

  const fitPicture = () => video.videoHeight && video.style.setProperty("--aspect", video.videoWidth / video.videoHeight);
  video.addEventListener("resize", fitPicture);
  fitPicture();

  // The page may have been copied without its video, or a job with other frames may have replaced the video.
  function checkVideo() {
    if (!video.error && !(Math.abs(video.duration - video.dataset.duration) > MAX_LENGTH_ERROR_S)) return;
    document.body.classList.remove("plays");
    for (const link of document.querySelectorAll("a.moment")) link.removeAttribute("href");
  }
  for (const type of ["error", "loadedmetadata"]) video.addEventListener(type, checkVideo);
  checkVideo();
})();
