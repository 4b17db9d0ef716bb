#include "face/exposition.hpp"

#include "base/utf8.hpp"

#include <fmt/format.h>

namespace remora::face {

namespace {

// Control characters are written out first, so that none is left for the form to escape but the one that ends a line.
std::string in_label(std::string_view text) {
  std::string out;
  for (char const c : base::to_line(text)) {
    if (c == '\\' || c == '"') out += '\\';
    out += c;
  }
  return out;
}

} // namespace

std::string_view name_of(metric_type t) {
  switch (t) {
  case metric_type::gauge: return "gauge";
  case metric_type::counter: return "counter";
  case metric_type::histogram: return "histogram";
  case metric_type::info: return "info";
  }
  return "unknown";
}

std::string sample_name(family const& f) {
  std::string out(f.name);
  if (f.type == metric_type::counter) out += "_total";
  if (f.type == metric_type::info) out += "_info";
  return out;
}

// The older form knows the names of samples only, and no infos: they are gauges there.
void exposition::begin(family const& f) {
  now_ = f;
  name_ = sample_name(f);
  bool const newer = form_ == form::openmetrics;
  auto const name = newer ? f.name : std::string_view(name_);
  auto const type = !newer && f.type == metric_type::info ? metric_type::gauge : f.type;
  out_ += fmt::format("# HELP {} {}\n# TYPE {} {}\n", name, f.help, name, name_of(type));
  if (newer && !f.unit.empty()) out_ += fmt::format("# UNIT {} {}\n", name, f.unit);
}

void exposition::sample(std::string_view suffix, double value, std::span<label const> labels,
                        std::string_view le) {
  out_ += name_;
  out_ += suffix;
  char before = '{';
  auto const put = [&](std::string_view key, std::string_view text) {
    out_ += fmt::format("{}{}=\"{}\"", before, key, in_label(text));
    before = ',';
  };
  for (auto const& [key, text] : labels) put(key, text);
  if (!le.empty()) put("le", le);
  if (before == ',') out_ += '}';
  out_ += fmt::format(" {}\n", value);
}

void exposition::add(double value, std::span<label const> labels) { sample({}, value, labels); }

void exposition::add(base::histogram const& h, std::span<label const> labels) {
  double count = 0;
  for (std::size_t i = 0; i < h.counts().size(); ++i) {
    count += static_cast<double>(h.counts().at(i));
    bool const last = i == base::histogram::bounds.size();
    sample("_bucket", count, labels, last ? "+Inf" : fmt::format("{}", base::histogram::bounds.at(i)));
  }
  sample("_sum", h.sum(), labels);
  sample("_count", count, labels);
}

std::string exposition::finish() {
  if (form_ == form::openmetrics) out_ += "# EOF\n";
  return std::move(out_);
}

std::string_view media_type(exposition::form f) {
  return f == exposition::form::openmetrics ? "application/openmetrics-text; version=1.0.0; charset=utf-8"
                                            : "text/plain; version=0.0.4; charset=utf-8";
}

exposition::form wanted_form(std::string_view accept) {
  return accept.find("application/openmetrics-text") != std::string_view::npos ? exposition::form::openmetrics
                                                                               : exposition::form::text;
}

} // namespace remora::face
